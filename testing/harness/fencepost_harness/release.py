"""One release of Apache Kafka: its jars, and one JVM that runs all of its tools and clients."""
import hashlib
import json
import os
import pathlib
import select
import subprocess
import tempfile

from process import KAFKA

HERE = pathlib.Path(__file__).resolve().parent
# For checks that measure nothing. These options save processor time in a short run.
FRUGAL = ['-Xms128m', '-Xmx512m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-XX:CompileThresholdScaling=5', '-XX:-UsePerfData',
          '-XX:+UnlockDiagnosticVMOptions', '-XX:-BytecodeVerificationRemote']
# The options of Kafka's start script.
PRODUCTION = ['-Xms1g', '-Xmx1g', '-XX:+UseG1GC', '-XX:MaxGCPauseMillis=20', '-XX:InitiatingHeapOccupancyPercent=35',
              '-XX:+ExplicitGCInvokesConcurrent', '-XX:MaxInlineLevel=15']
CALL_S = 300


class Release:
    """The JVM starts on first use, and logs to `log`."""

    def __init__(self, version, log):
        self.version, self.log, self.agent = version, log, None
        self.jars = os.path.abspath(self.script('classpath'))
        self.cache = pathlib.Path(self.jars).parents[1]
        self.archive = self.cache / 'classes.jsa'

    def script(self, *arguments):
        return subprocess.check_output([KAFKA, *arguments], env=os.environ | {'KAFKA_VERSION': self.version}, text=True).strip()

    def java(self, main, production=False, classes=None):
        """The command that runs a class."""
        shared = [f'-XX:SharedArchiveFile={self.archive}'] if self.archive.exists() else []
        return ['java', *(PRODUCTION if production else FRUGAL + shared), '-Xlog:disable', '-Dlog4j2.disableJmx=true',
                f'-Dlog4j2.configurationFile={KAFKA.parent}/kafka/log4j2.properties', '-cp', f'{self.jars}:{classes}' if classes else self.jars, main]

    def share_classes(self, pid):
        """Archives the classes of a running broker, so that later JVMs start faster. They also work without the archive."""
        if not self.archive.exists():
            subprocess.run(['jcmd', str(pid), 'VM.cds', 'static_dump', self.archive], capture_output=True, timeout=CALL_S)

    def compile(self):
        sources = sorted(HERE.glob('*.java'))
        classes = self.cache / f'agent-{hashlib.sha256(b"".join(map(pathlib.Path.read_bytes, sources))).hexdigest()[:12]}'
        if not classes.exists():
            with tempfile.TemporaryDirectory(dir=self.cache) as fresh:
                subprocess.run(['javac', '-J-XX:TieredStopAtLevel=1', '-proc:none', '-cp', self.jars, '-d', f'{fresh}/classes', *sources], check=True)
                if not classes.exists():
                    os.rename(f'{fresh}/classes', classes)
        return classes

    def open(self, production=False):
        self.close()
        with self.log.open('ab') as log:
            self.agent = subprocess.Popen(self.java('Agent', production, self.compile()), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)

    def close(self):
        if self.agent:
            self.agent.kill()
            self.agent.wait()
            self.agent = None

    def call(self, verb, name, **fields):
        """One request to Agent.java."""
        if not self.agent:
            self.open()
        print(json.dumps({'verb': verb, 'name': name, **fields}), file=self.agent.stdin, flush=True)
        assert select.select([self.agent.stdout], [], [], CALL_S)[0], f'{verb} {name} {fields} took over {CALL_S} s'
        response = json.loads(self.agent.stdout.readline() or '{"error": "the JVM has exited"}')
        assert 'error' not in response, f'{verb} {name}: {response["error"]}'
        return response['result']

    def tool(self, name, *arguments, ok=True):
        """Runs a tool of kafka.sh and returns what it printed. It must succeed if `ok`, fail if `ok` is False, and may do either if it is None."""
        arguments = list(map(str, arguments))
        status, output = self.call('tool', self.script('class', name), arguments=arguments)
        transcript = f'$ {name} {" ".join(arguments)}\n{output}status {status}\n'
        with self.log.open('a') as log:
            log.write(transcript)
        assert ok in (None, status == 0), transcript
        return output
