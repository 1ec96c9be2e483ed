"""Runs `fencepost top` in a real terminal: a tmux server of its own."""
import os
import re
import shlex
import signal
import subprocess
import time

WAIT_S = 60


class Terminal:
    """Runs a command, then reports its exit code and whether the terminal's modes are as before."""

    def __init__(self, *command):
        self.socket = f'fencepost-top-{os.getpid()}-{time.monotonic_ns()}'
        script = f'modes=$(stty -g); {shlex.join(command)}; echo "exit $?"; [ "$modes" = "$(stty -g)" ] && echo restored; read line'
        self.tmux('new-session', '-d', '-x', '120', '-y', '26', 'sh', '-c', script)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.tmux('kill-server')

    def tmux(self, *arguments):
        return subprocess.check_output(['tmux', '-u', '-f', os.devnull, '-L', self.socket, *arguments], text=True)

    def expect(self, pattern, *keys):
        """Presses the keys, and returns the first screen that matches."""
        if keys:
            self.tmux('send-keys', *keys)
        deadline = time.monotonic() + WAIT_S
        while not re.search(pattern, screen := self.tmux('capture-pane', '-p')):
            assert time.monotonic() < deadline, f'no {pattern} in\n{screen}'
            time.sleep(0.1)
        return screen

    def expect_restored(self, *keys):
        self.expect('exit 0\nrestored', *keys)
        assert self.tmux('display', '-p', '#{alternate_on} #{cursor_flag}').split() == ['0', '1']

    def send_signal(self, number):
        os.kill(int(subprocess.check_output(['pgrep', '-P', self.tmux('display', '-p', '#{pane_pid}').strip()])), number)


def check(fencepost, node, output):
    """Needs a hanging transaction of `late-1` in shipments/0, and aborts it."""
    command = fencepost, 'top', '-b', node.bootstrap
    with Terminal(*command) as it:
        it.expect(r'payments/1 .* ongoing +payments-2 +billing')
        it.expect(r'payments-2 +\d.* 1\dm.* Ongoing')
        (output / 'top.txt').write_text(it.expect(r'0\.0 written/s'))
        it.expect(r'> shipments/0 .* HANGING +late-1', '/late-', 'Enter')
        (output / 'top-describe.txt').write_text(it.expect('Runbook: Hanging transaction', 'd'))
        (output / 'top-abort.txt').write_text(it.expect('Type abort', 'q', 'a'))
        it.expect('Aborted', 'abort', 'Enter')
        it.expect('Held partitions: 0 of', 'q')
        assert node.probe().lso('shipments') == 2
        for columns, rows, pattern in [('20', '4', 'too small'), ('80', '24', 'Rates')]:
            it.tmux('resize-window', '-x', columns, '-y', rows)
            it.expect(pattern)
        node.process.send_signal(signal.SIGSTOP)
        it.expect('OUT OF DATE')
        it.expect('Pause or resume', '?')
        node.process.send_signal(signal.SIGCONT)
        it.expect('fencepost top')
        it.expect_restored('C-c')
    for number in (signal.SIGTERM, signal.SIGHUP):
        with Terminal(*command) as it:
            it.expect('Held partitions')
            it.send_signal(number)
            it.expect_restored()
