"""Runs the shell blocks of a manual, and compares their output with the page. The README.md here describes the markup."""
import concurrent.futures
import contextlib
import dataclasses
import os
import pathlib
import re
import shlex
import signal
import subprocess
import tempfile
import textwrap

from fencepost_harness.lab import Lab

from secured import ISSUER, Issuer, free_ports

PORTS = [*map(str, range(9092, 9100)), '9404', '9644']
LIMIT_S, PAGES_AT_ONCE = 200, 3
MARKUP = re.compile(r'^<!-- run:(?P<setup>.*?)-->|(?P<skip>^ *<!-- not run:[^\n]*-->\s*?)?^ *```(?P<language>\w*)[^\n]*\n(?P<body>.*?)^ *```$', re.M | re.S)
PROMPT = re.compile(r'^ *\$ (?P<command>(?:.*\\\n)*.*)\n(?P<output>(?:(?! *\$ ).*\n)*)', re.M)
SPAN = r'\d+(\.\d+)? ?(ms|s|m|h|d)\b'
# What differs from run to run, and what stands for it in a comparison.
VARYING = [(r'\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d{13}\b', 'TIME'), (r'(?<=[\w\]]):\d{4,5}\b', ':PORT'), (rf'(?<![\w.]){SPAN}( {SPAN})?', 'SPAN'),
           (r'\(in SPAN\)', '(SPAN ago)'), (r'\s+', ' ')]
# The benchmarks write this page, and its commands are those benchmarks.
GENERATED = ('performance.md', 'measurements.md')
# A broker that the page starts on the default ports gets the mapped ones.
WRAPPER = '''#!/bin/sh
case " $* " in
  " dev "*--port*|" serve "*--listen*|" serve "*--config*|" serve "*listeners=*) ;;
  " dev "*--admin-port*) set -- "$@" --port 9092 ;;
  " dev "*) set -- "$@" --port 9092 --admin-port 9644 ;;
  " serve "*) set -- "$@" --listen 127.0.0.1:9092 ;;
esac
'''


@dataclasses.dataclass
class Step:
    """A `sh` block, or one command of a `console` block."""
    command: str
    wanted: str = ''
    wanted_status: str = '0'
    # Where the page has the output of a console command.
    place: tuple[int, int] | None = None

    def accepts(self, printed: str) -> bool:
        if self.place is None or self.command.endswith('&'):
            return all(re.search(pattern(line), comparable(printed)) for line in self.wanted.splitlines())
        return bool(re.fullmatch(pattern(self.wanted), comparable(printed)))

    def script(self, output: str) -> str:
        """Each step has its own output file, so that a background job cannot write into a later step's."""
        # Only a console command may fail. `||` turns `set -e` off for it.
        tolerance = '|| step_status=$?' if self.place else ''
        return f'step_status=0; {{ {self.command}\n}} >> {output} 2>&1 {tolerance}\necho $step_status > {output}.status\n'


def comparable(text: str) -> str:
    for varying, word in VARYING:
        text = re.sub(varying, word, text)
    return text.strip()


def pattern(wanted: str) -> str:
    return '.*'.join(re.escape(part.strip()) for part in comparable(wanted).split('...'))


def parse(page: str) -> list[Step]:
    steps: list[Step] = []
    after_sh = None
    for block in MARKUP.finditer(page):
        language = None if block['skip'] else block['language']
        if block['setup'] or language in ('sh', 'bash'):
            steps.append(Step(block['setup'] or textwrap.dedent(block['body'])))
            after_sh = block.end() if language else None
        elif language == 'text' and after_sh and page[after_sh:block.start()].isspace():
            steps[-1].wanted = block['body']
        elif language == 'console':
            for line in PROMPT.finditer(page, *block.span('body')):
                if line['command'] == 'echo $?':
                    steps[-1].wanted_status = line['output'].strip()
                else:
                    steps.append(Step(line['command'], line['output'], place=line.span('output')))
    return steps


def pages_of(tree: pathlib.Path, only: str | None) -> list[pathlib.Path]:
    """The README, and the pages in the first part of the table of contents; or the one page that is named."""
    if only:
        return [tree / only]
    part = (tree / 'docs/SUMMARY.md').read_text().split('\n# Manual\n')[1].split('\n# ')[0]
    return [tree / 'README.md', *(tree / 'docs' / name for name in re.findall(r'\]\((.*)\)', part) if name not in GENERATED)]


def substitute(text: str, words: dict[str, str]) -> str:
    return re.sub(rf'\b({"|".join(map(re.escape, words))})\b', lambda found: words[found[0]], text)


def install(folder: pathlib.Path, executable: pathlib.Path, words: dict[str, str]) -> None:
    """Provides the executable under the name that the pages use."""
    (folder / 'fencepost').write_text(substitute(WRAPPER, words) + f'exec "{executable}" "$@"\n')
    (folder / 'fencepost').chmod(0o755)


def run(steps: list[Step], folder: pathlib.Path, words: dict[str, str]) -> None:
    """Runs the steps in one shell, and ends whatever they leave running."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(('FENCEPOST_', 'XDG_'))}
    environment |= {'PATH': f'{folder}:{os.environ["PATH"]}', 'HOME': str(folder / 'work'),
                    'FENCEPOST_BROKERS': f'localhost:{words["9092"]}', 'FENCEPOST_ADMIN': f'localhost:{words["9644"]}'}
    mapped = [dataclasses.replace(step, command=substitute(step.command, words)) for step in steps]
    script = ''.join(step.script(shlex.quote(str(folder / str(index)))) for index, step in enumerate(mapped))
    (folder / 'work').mkdir()
    shell = subprocess.Popen(['bash', '-euo', 'pipefail', '-c', script], cwd=folder / 'work', env=environment, stdin=subprocess.DEVNULL,
                             start_new_session=True)
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.wait(LIMIT_S)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()


def read(file: pathlib.Path) -> str:
    return file.read_text(errors='replace') if file.exists() else ''


def check_page(lab: Lab, path: pathlib.Path, ports: list[int], records: bool) -> tuple[int, list[str]]:
    """Returns the number of steps and a message for each that failed."""
    page, folder = path.read_text(), pathlib.Path(tempfile.mkdtemp(prefix=f'{path.stem}-', dir=lab.folder))
    steps, words = parse(page), dict(zip(PORTS, map(str, ports), strict=True))
    if f'{ISSUER}/keys' in page:
        words[f'{ISSUER}/keys'] = Issuer(folder).url
    install(folder, lab.executable, words)
    run(steps, folder, words)
    failures, updates = [], []
    for index, step in enumerate(steps):
        printed = substitute(read(folder / str(index)), {free: word for word, free in words.items()})
        status = read(folder / f'{index}.status').strip()
        if not status:
            failures.append(f'this failed or did not end:\n{step.command}\n{printed}')
            break
        if status != step.wanted_status:
            failures.append(f'status {status}, not {step.wanted_status}:\n$ {step.command}\n{printed}')
        elif not step.accepts(printed) and records and step.place:
            updates.append((*step.place, printed))
        elif not step.accepts(printed):
            failures.append(f'$ {step.command}\n--- the page has\n{step.wanted}--- it printed\n{printed}')
    for start, end, printed in reversed(updates):
        page = page[:start] + printed + page[end:]
        path.write_text(page)
    return len(steps), failures


def check_pages(lab: Lab, pages: list[pathlib.Path], records: bool = False) -> list[str]:
    """Returns a message for each step that failed. If it `records`, other output of a console command goes into the page instead."""
    ports = free_ports(len(pages) * len(PORTS))
    with concurrent.futures.ThreadPoolExecutor(PAGES_AT_ONCE) as pool:
        results = list(pool.map(lambda at: check_page(lab, pages[at], ports[at::len(pages)], records), range(len(pages))))
    steps = sum(count for count, _ in results)
    assert steps
    lab.note(f'{steps} steps on {len(pages)} pages')
    return [f'{page.name}: {failure}' for page, (_, found) in zip(pages, results, strict=True) for failure in found]
