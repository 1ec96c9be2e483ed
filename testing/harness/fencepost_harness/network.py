"""A network of a test's own: a bridge, and hosts in network namespaces. It has no route out, and changes nothing in the machine's network."""
import contextlib
import itertools
import socket
import subprocess
from collections.abc import Iterable, Iterator

import pytest

from .delay import Delay, measure_round_trip_ms
from .lab import Lab
from .namespace import NetworkNamespace
from .waiting import until

# Reserved for examples by RFC 5737.
SUBNET = '198.51.100'
CLIENTS = f'{SUBNET}.254'
BRIDGE = 'hub'
# No host has this hardware address.
NOWHERE = '02:00:00:00:ff:ff'
VERDICTS = {'accept': 'accept', 'drop': 'drop', 'drop-new': 'tcp flags & (syn | ack) == syn drop', 'refuse': 'reject with tcp reset'}


class Network:
    """Moves the calling thread, and so all that it starts, to the address `CLIENTS` until the test ends. Download what the test needs first.

    TCP between any two addresses has a round trip of `round_trip_ms`. A packet is delayed where it arrives, so it has passed the faults of its sender by then.
    """

    def __init__(self, lab: Lab, round_trip_ms: float = 0) -> None:
        self.round_trip_ms = round_trip_ms
        self._lab = lab
        self._numbers = itertools.count(1)
        stack = contextlib.ExitStack()
        lab.defer(stack.close)
        try:
            self._namespace = stack.enter_context(contextlib.closing(NetworkNamespace()))
            self.ip(f'link add name {BRIDGE} address {_hardware_address(254)} type bridge',
                    f'address add {CLIENTS}/24 dev {BRIDGE}', f'link set dev {BRIDGE} up')
            if round_trip_ms:
                stack.enter_context(contextlib.closing(Delay(self._namespace, BRIDGE, CLIENTS))).set(round_trip_ms)
            stack.enter_context(self._namespace.entered())
        except OSError as error:
            pytest.fail(f'cannot make a network namespace, so this test has shown nothing. It needs root and iproute2. {error}', pytrace=False)

    def host(self) -> 'Host':
        host = Host(self, next(self._numbers))
        self._lab.defer(host.close)
        return host

    def ip(self, *commands: str) -> None:
        self._namespace.ip(*commands)


class Host:
    """One address on the bridge. A program runs there behind `namespace.launcher`."""

    def __init__(self, network: Network, number: int) -> None:
        self._network = network
        self._number = number
        self._cable = f'cable{number}'
        self.address = f'{SUBNET}.{number}'
        self._booted = contextlib.ExitStack()
        self._connect()

    def close(self) -> None:
        self._booted.close()

    def measure_round_trip_ms(self) -> float:
        """The round trip from the calling thread's address to this host."""
        with self.namespace.entered():
            listener = socket.create_server((self.address, 0))
        with listener:
            # A search for the hardware address may have begun while the host was off, and then fails the first connection.
            return until(f'a route to {self.address}', lambda: measure_round_trip_ms(listener))

    def drop_packets_to(self, addresses: Iterable[str]) -> None:
        """They vanish without an error to either side, until `mend`."""
        self.namespace.ip(*(f'neighbour replace {address} lladdr {NOWHERE} dev eth0 nud permanent' for address in addresses))

    def mend(self) -> None:
        self.namespace.ip('neighbour flush dev eth0 nud permanent')

    @contextlib.contextmanager
    def firewall(self, port: int, inbound: str = 'accept', outbound: str = 'accept') -> Iterator[None]:
        """Within the block, one of `VERDICTS` meets the connections to this host's port, and one its own connections to that port of others."""
        chains = [f'chain {hook} {{ type filter hook {hook} priority 0; tcp dport {port} {VERDICTS[verdict]}; }};'
                  for hook, verdict in (('input', inbound), ('output', outbound))]
        subprocess.run([*self.namespace.launcher, 'nft', f'table inet fault {{ {" ".join(chains)} }}'], check=True)
        yield
        subprocess.run([*self.namespace.launcher, 'nft', 'delete table inet fault'], check=True)

    @contextlib.contextmanager
    def limited(self, bytes_per_s: int) -> Iterator[None]:
        """Within the block, all that this host sends shares this bandwidth. The queue is short, so heartbeats still pass in time."""
        qdisc = [*self.namespace.launcher, 'tc', 'qdisc']
        subprocess.run([*qdisc, *f'add dev eth0 root tbf rate {8 * bytes_per_s}bit burst 128k latency 100ms'.split()], check=True)
        yield
        subprocess.run([*qdisc, 'delete', 'dev', 'eth0', 'root'], check=True)

    def unplug(self) -> None:
        """Call it before a kill, and the peers never hear that their connections have closed."""
        self._network.ip(f'link set dev {self._cable} down')

    def reboot(self) -> None:
        """Gives the address to a new namespace, which knows none of the old connections."""
        self._network.ip(f'link delete dev {self._cable}')
        self.close()
        self._connect()

    def _connect(self) -> None:
        self.namespace = self._booted.enter_context(contextlib.closing(NetworkNamespace()))
        self._network.ip(f'link add name {self._cable} type veth peer name eth0 address {_hardware_address(self._number)} netns {self.namespace.pid}',
                         f'link set dev {self._cable} master {BRIDGE} up')
        self.namespace.ip(f'address add {self.address}/24 dev eth0', 'link set dev eth0 up')
        if round_trip_ms := self._network.round_trip_ms:
            self._booted.enter_context(contextlib.closing(Delay(self.namespace, 'eth0', self.address))).set(round_trip_ms)
            assert self.measure_round_trip_ms() >= round_trip_ms, f'the delay to {self.address} is not in force'


def _hardware_address(number: int) -> str:
    return f'02:00:00:00:00:{number:02x}'
