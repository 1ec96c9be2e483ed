"""Runs Kafka's command-line tools against one broker, and checks what they print."""
import re
import subprocess
import uuid

from fencepost_harness.release import NEWEST

PATIENCE_S = 120


class Failure(Exception):
    """A tool printed unexpected output."""


class Tools:
    """The names of its topic and group are unique. One JVM runs all tools but the console clients, which need its input and its shutdown hooks."""

    def __init__(self, lab, node):
        self.kafka = lab.release(NEWEST)
        self.bootstrap = node.bootstrap
        self.tag = uuid.uuid4().hex[:8]
        self.topic, self.group = 'tools-' + self.tag, 'tools-group-' + self.tag

    def attempt(self, name, *arguments, given=None):
        """The exit status and the output."""
        arguments = ['--bootstrap-server', self.bootstrap, *arguments]
        if not name.startswith('console-'):
            return self.kafka.try_tool(name, *arguments)
        done = subprocess.run([*self.kafka.java(self.kafka.script('class', name)), *arguments], input=given, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=PATIENCE_S)
        return done.returncode, done.stdout

    def run(self, name, *arguments, said=(), unsaid=(), given=None, status=0):
        """Runs a tool. Its output must match every pattern in `said` and none in `unsaid`."""
        ended, printed = self.attempt(name, *arguments, given=given)
        return looked_at('%s %s' % (name, ' '.join(arguments)), printed, ended, said, unsaid, status)


def looked_at(what, printed, ended, said, unsaid, status):
    """Checks the output and exit status, and returns the output."""
    shown = '%s printed:\n%s' % (what, printed)
    if ended != status:
        raise Failure('exit status %d; %s' % (ended, shown))
    for pattern in said:
        if not re.search(pattern, printed, re.M):
            raise Failure('no match for %r; %s' % (pattern, shown))
    for pattern in unsaid:
        if re.search(pattern, printed, re.M):
            raise Failure('a match for %r; %s' % (pattern, shown))
    return printed
