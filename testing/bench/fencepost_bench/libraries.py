"""What the codec's or the cipher's library alone takes for the records of an everyday row. No broker that checks them can take less."""
import functools
import pathlib
import subprocess

from fencepost_harness import paths
from fencepost_harness.waiting import WAIT_S

from .brokers import Brokers
from .rows import Stream


@functools.cache
def program() -> pathlib.Path:
    target = paths.CACHE.parent / 'criterion-build'
    command = ['cargo', 'build', '--quiet', '--release', '--manifest-path=testing/bench/Cargo.toml', f'--target-dir={target}', '--bin=libraries']
    subprocess.run(command, cwd=paths.ROOT, check=True)
    return target / 'release/libraries'


def record_us(stream: Stream, brokers: Brokers, topic: str) -> float:
    """Measures the batches that the client has just written to the first partition."""
    segment = min(brokers.folder.glob(f'**/{topic}-0/*.log'))
    consumers = [str(stream.consumers)] if stream.has_tls else []
    return float(subprocess.check_output([str(program()), str(segment), *consumers], timeout=WAIT_S))
