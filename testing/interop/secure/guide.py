#!/usr/bin/env python3
"""Runs every block of docs/security.md, in order and in one shell: guide.py EXECUTABLE DIR

A `sh` block must succeed. Each line of a `text` block must occur in the output of the block before it. The page's ports are replaced by free
ones, and the URL of its identity provider's keys by a file.
"""
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys

INTEROP = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(0, str(INTEROP))

from process import KAFKA  # noqa: E402
from secured import ISSUER, Issuer, free_ports  # noqa: E402

PORTS, LIMIT_S, SEPARATOR = ('9093', '9094'), 200, '--- next block ---'


def install(folder, executable, page):
    """Provides the commands under the names that the page uses."""
    folder.mkdir(parents=True)
    (folder / 'fencepost').symlink_to(executable)
    for tool in re.findall(r'kafka-([a-z-]+)\.sh', page):
        script = folder / f'kafka-{tool}.sh'
        script.write_text(f'#!/bin/sh\nexec "{KAFKA}" tool {tool} "$@"\n')
        script.chmod(0o755)


def run(script, folder, path):
    """Returns the exit status and the output. Ends whatever the script leaves running."""
    log = folder / 'output.log'
    with log.open('w') as output:
        shell = subprocess.Popen(['bash', '-euo', 'pipefail', '-c', script], cwd=folder, env=os.environ | {'PATH': path},
                                 stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.wait(LIMIT_S)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
    return shell.wait(), log.read_text()


def main():
    executable, folder = (pathlib.Path(argument).resolve() for argument in sys.argv[1:])
    page, commands = (INTEROP.parents[1] / 'docs/security.md').read_text(), folder / 'bin'
    install(commands, executable, page)
    for port, free in zip(PORTS, free_ports(len(PORTS)), strict=True):
        page = page.replace(f':{port}', f':{free}')
    page = page.replace(f'{ISSUER}/keys', Issuer(folder).url)
    blocks = []
    for language, text in re.findall(r'^ *```(\w*)\n(.*?)^ *```$', page, re.M | re.S):
        assert language in ('sh', 'text'), f'a block that cannot be run:\n{text}'
        if language == 'sh':
            blocks.append((text, []))
        else:
            blocks[-1][1].extend(text.splitlines())
    status, output = run(f'echo "{SEPARATOR}"\n'.join(text for text, _ in blocks), folder, f'{commands}:{os.environ["PATH"]}')
    outputs = output.split(SEPARATOR)
    assert status == 0, f'status {status} of\n{blocks[len(outputs) - 1][0]}{outputs[-1]}'
    for (text, wanted), printed in zip(blocks, outputs, strict=True):
        assert all(line in printed for line in wanted), f'expected {wanted} from\n{text}{printed}'
    print(f'docs/security.md: all {len(blocks)} blocks work')


if __name__ == '__main__':
    main()
