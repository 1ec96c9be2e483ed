"""The bystander: a well-behaved client that produces a small record to its own topic every 20 ms."""
import multiprocessing
import time

import secured

from . import cases
from .cases import Hurt, create, produce, simple

EVERY_S, PATIENCE_S, TOPIC = 0.02, 20, 'neighbour'
# This limit only ends a test that hangs.
START_S = 90


class Neighbour:
    """Runs in its own process, so that the threads of an attack cannot delay it. With `ca` it uses TLS and logs in with SCRAM."""

    def __init__(self, port, ca=None):
        context = multiprocessing.get_context('spawn')
        self.pipe, theirs = context.Pipe()
        self.process = context.Process(target=keep_producing, args=(theirs, port, ca))
        self.process.start()
        theirs.close()

    def await_served(self):
        if not self.pipe.poll(START_S):
            raise Hurt('the neighbour is not served')
        self.pipe.recv()

    def figures(self):
        """Stops it, and returns the count, the p99 and maximum latency in milliseconds, and the errors."""
        self.pipe.send('stop')
        return self.pipe.recv()

    def close(self):
        self.process.kill()
        self.process.join()


def connect(port, ca):
    client = secured.log_in(port, ca) if ca else cases.connect(port, PATIENCE_S)
    client.client_id = cases.CLIENT_ID
    create(client, TOPIC)
    return client


def keep_producing(pipe, port, ca):
    times_ms, errors = [], []
    client, records = connect(port, ca), simple(b'x' * 100)
    while produce(client, TOPIC, records) != 'NONE':
        time.sleep(EVERY_S)  # The topic is new.
    pipe.send('served')
    while not pipe.poll(EVERY_S):
        begin = time.monotonic()
        try:
            if (code := produce(client, TOPIC, records)) != 'NONE':
                errors.append(f'error {code}')
        except (OSError, ValueError) as e:
            errors.append(f'{type(e).__name__} {e}')
            try:
                client = connect(port, ca)
            except OSError:
                pass  # Counted when the next produce fails.
        times_ms.append(1000 * (time.monotonic() - begin))
    times_ms.sort()
    at = min(len(times_ms) - 1, len(times_ms) * 99 // 100)
    pipe.send({'count': len(times_ms), 'p99_ms': times_ms[at], 'max_ms': times_ms[-1], 'errors': errors[:3]})
