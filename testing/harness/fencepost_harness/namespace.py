"""Linux namespaces that have no name, so nothing is left of one after its last process."""
import subprocess


class Namespace:
    """A new namespace of the kind `mount` or `net`. A process holds it until `close`, or until this one exits. Raises OSError without root."""

    def __init__(self, kind: str) -> None:
        self._holder = subprocess.Popen(['unshare', f'--{kind}', 'sh', '-c', 'echo ready && read _'],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert self._holder.stdout
        if (line := self._holder.stdout.readline().strip()) != 'ready':
            self.close()
            raise OSError(line)
        self.pid = self._holder.pid
        self.launcher = ['nsenter', f'--target={self.pid}', f'--{kind}']

    def close(self) -> None:
        with self._holder:
            self._holder.kill()
