"""A child process that reports in lines on stdout, and takes lines on stdin."""
import queue
import subprocess
import threading
import time


class Talker:
    """`Lab.talker` starts one."""

    def __init__(self, name: str, process: subprocess.Popen[str]) -> None:
        self.name = name
        self.process = process
        self._lines: queue.SimpleQueue[str | None] = queue.SimpleQueue()
        threading.Thread(target=self._read, daemon=True).start()

    def tell(self, line: object = '') -> None:
        print(line, file=self.process.stdin, flush=True)

    def next_line(self, deadline: float) -> str | None:
        """Waits until `deadline` on the monotonic clock at most. Returns None once the output has ended."""
        try:
            line = self._lines.get(timeout=max(0, deadline - time.monotonic()))
        except queue.Empty:
            raise AssertionError(f'{self.name} has gone silent') from None
        if line is None:
            self._lines.put(None)
        return line

    def has_more(self) -> bool:
        """Whether `next_line` would return at once."""
        return not self._lines.empty()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def _read(self) -> None:
        assert self.process.stdout
        with self.process.stdout:
            for line in self.process.stdout:
                self._lines.put(line.rstrip('\n'))
        self._lines.put(None)
