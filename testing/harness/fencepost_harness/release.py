"""One release of Apache Kafka: its jars, and one JVM that runs all of its tools and clients."""
import hashlib
import json
import os
import pathlib
import select
import subprocess
import tempfile
from typing import Any

from .paths import KAFKA

NEWEST = '4.4.0'
OLDEST = '4.1.2'
AGENT = pathlib.Path(__file__).resolve().parent / 'java'
# For checks that measure nothing. These options save processor time in a short run.
FRUGAL = ['-Xms128m', '-Xmx512m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-XX:CompileThresholdScaling=5', '-XX:-UsePerfData',
          '-XX:+UnlockDiagnosticVMOptions', '-XX:-BytecodeVerificationRemote']
# The options of Kafka's start script.
PRODUCTION = ['-Xms1g', '-Xmx1g', '-XX:+UseG1GC', '-XX:MaxGCPauseMillis=20', '-XX:InitiatingHeapOccupancyPercent=35',
              '-XX:+ExplicitGCInvokesConcurrent', '-XX:MaxInlineLevel=15']
# Otherwise Java prints a warning among a tool's output when it loads a codec.
NATIVE = '--enable-native-access=ALL-UNNAMED'
CALL_S = 300


class Release:
    """The JVM starts on first use, and logs to `log`."""

    def __init__(self, version: str, log: pathlib.Path) -> None:
        self.version = version
        self.log = log
        self.agent: subprocess.Popen[str] | None = None
        self.jars = os.path.abspath(self.script('classpath'))
        self.cache = pathlib.Path(self.jars).parents[1]
        self.archive = self.cache / 'classes.jsa'

    def script(self, *arguments: str) -> str:
        return subprocess.check_output([KAFKA, *arguments], env=os.environ | {'KAFKA_VERSION': self.version}, text=True).strip()

    def java(self, main: str, production: bool = False, classes: object = None) -> list[str]:
        """The command that runs a class. `classes` is added to the class path."""
        shared = [f'-XX:SharedArchiveFile={self.archive}'] if self.archive.exists() else []
        return ['java', *(PRODUCTION if production else FRUGAL + shared), NATIVE, '-Xlog:disable', '-Dlog4j2.disableJmx=true',
                f'-Dlog4j2.configurationFile={KAFKA.parent}/kafka/log4j2.properties', '-cp', f'{self.jars}:{classes}' if classes else self.jars, main]

    def share_classes(self, pid: int) -> None:
        """Archives the classes of a running broker, so that later JVMs start faster. They also work without the archive."""
        if not self.archive.exists():
            subprocess.run(['jcmd', str(pid), 'VM.cds', 'static_dump', self.archive], capture_output=True, timeout=CALL_S)

    def compile(self, folder: pathlib.Path = AGENT, jars: str = '') -> pathlib.Path:
        """Compiles the Java files of a folder, unless that was done before. Returns the directory of the classes."""
        sources = sorted(folder.glob('*.java'))
        classes = self.cache / f'classes-{hashlib.sha256(b"".join(map(pathlib.Path.read_bytes, sources))).hexdigest()[:12]}'
        if not classes.exists():
            with tempfile.TemporaryDirectory(dir=self.cache) as fresh:
                path = f'{self.jars}:{jars}' if jars else self.jars
                subprocess.run(['javac', *(f'-J{option}' for option in FRUGAL), '-proc:none', '-cp', path, '-d', f'{fresh}/classes', *sources], check=True)
                if not classes.exists():
                    os.rename(f'{fresh}/classes', classes)
        return classes

    def open(self, production: bool = False) -> subprocess.Popen[str]:
        self.close()
        with self.log.open('ab') as log:
            self.agent = subprocess.Popen(self.java('Agent', production, self.compile()), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        return self.agent

    def close(self) -> None:
        if self.agent:
            self.agent.kill()
            self.agent.wait()
            self.agent = None

    def call(self, verb: str, name: str, **fields: object) -> Any:
        """One request to Agent.java."""
        agent = self.agent or self.open()
        assert agent.stdout
        print(json.dumps({'verb': verb, 'name': name, **fields}), file=agent.stdin, flush=True)
        assert select.select([agent.stdout], [], [], CALL_S)[0], f'{verb} {name} {fields} took over {CALL_S} s'
        response = json.loads(agent.stdout.readline() or '{"error": "the JVM has exited"}')
        if 'exited' in response:
            self.agent = None
            return agent.wait(CALL_S), response['exited']
        assert 'error' not in response, f'{verb} {name}: {response["error"]}'
        return response['result']

    def tool(self, name: str, *arguments: object, ok: bool | None = True) -> str:
        """Runs a tool of kafka.sh and returns what it printed. It must succeed if `ok`, fail if `ok` is False, and may do either if it is None."""
        status, output = self.try_tool(name, *arguments)
        assert ok in (None, status == 0), f'$ {name} {" ".join(map(str, arguments))}\n{output}status {status}'
        return output

    def try_tool(self, name: str, *arguments: object) -> tuple[int, str]:
        """Runs a tool of kafka.sh, and returns its exit status and what it printed."""
        words = list(map(str, arguments))
        status, output = self.call('tool', self.script('class', name), arguments=words)
        with self.log.open('a') as log:
            log.write(f'$ {name} {" ".join(words)}\n{output}status {status}\n')
        return int(status), str(output)
