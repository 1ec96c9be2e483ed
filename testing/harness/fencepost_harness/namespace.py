"""Linux namespaces that have no name, so nothing is left of one after its last process."""
import contextlib
import os
import subprocess
from collections.abc import Iterator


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


class NetworkNamespace(Namespace):
    """A new network, which has only its loopback."""

    def __init__(self) -> None:
        super().__init__('net')
        self.ip('link set dev lo up')

    def ip(self, *commands: str) -> None:
        done = subprocess.run([*self.launcher, 'ip', '-batch', '-'], input='\n'.join(commands) + '\n', stderr=subprocess.PIPE, text=True)
        if done.returncode:
            raise OSError(f'ip {commands}: {done.stderr.strip()}')

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Within the block, the calling thread is on this network. The sockets, threads and programs that it makes stay there."""
        with open('/proc/thread-self/ns/net') as outside, open(f'/proc/{self.pid}/ns/net') as inside:
            os.setns(inside, os.CLONE_NEWNET)
            try:
                yield
            finally:
                os.setns(outside, os.CLONE_NEWNET)
