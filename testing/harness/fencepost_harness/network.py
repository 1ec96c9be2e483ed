"""A network of a test's own: a bridge, and hosts in network namespaces. It has no route out, and changes nothing in the machine's network."""
import contextlib
import ctypes
import itertools
import os
import subprocess
from collections.abc import Iterable, Iterator, Sequence

import pytest

from .lab import Lab
from .namespace import Namespace

CLONE_NEWNET = 0x40000000
# Reserved for examples by RFC 5737.
SUBNET = '198.51.100'
CLIENTS = f'{SUBNET}.254'
BRIDGE = 'hub'
# No host has this hardware address.
NOWHERE = '02:00:00:00:ff:ff'
VERDICTS = {'accept': 'accept', 'drop': 'drop', 'refuse': 'reject with tcp reset'}


class Network:
    """Moves the calling thread, and so all that it starts, to the address `CLIENTS` until the test ends. Download what the test needs first."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._numbers = itertools.count(1)
        try:
            self._namespace = Namespace('net')
            lab.defer(self._namespace.close)
            self.ip('link set dev lo up', f'link add name {BRIDGE} address {_hardware_address(254)} type bridge',
                    f'address add {CLIENTS}/24 dev {BRIDGE}', f'link set dev {BRIDGE} up')
            outside = open('/proc/thread-self/ns/net')
            lab.defer(outside.close)
            with open(f'/proc/{self._namespace.pid}/ns/net') as inside:
                _enter(inside.fileno())
            lab.defer(lambda: _enter(outside.fileno()))
        except OSError as error:
            pytest.fail(f'cannot make a network namespace, so this test has shown nothing. It needs root and iproute2. {error}', pytrace=False)

    def host(self) -> 'Host':
        host = Host(self, next(self._numbers))
        self._lab.defer(lambda: host.namespace.close())
        return host

    def ip(self, *commands: str) -> None:
        _ip(self._namespace, commands)


class Host:
    """One address on the bridge. A program runs there behind `namespace.launcher`."""

    def __init__(self, network: Network, number: int) -> None:
        self._network = network
        self._number = number
        self._cable = f'cable{number}'
        self.address = f'{SUBNET}.{number}'
        self._connect()

    def drop_packets_to(self, addresses: Iterable[str]) -> None:
        """They vanish without an error to either side, until `mend`."""
        _ip(self.namespace, [f'neighbour replace {address} lladdr {NOWHERE} dev eth0 nud permanent' for address in addresses])

    def mend(self) -> None:
        _ip(self.namespace, ['neighbour flush dev eth0 nud permanent'])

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
        self.namespace.close()
        self._connect()

    def _connect(self) -> None:
        self.namespace = Namespace('net')
        self._network.ip(f'link add name {self._cable} type veth peer name eth0 address {_hardware_address(self._number)} netns {self.namespace.pid}',
                         f'link set dev {self._cable} master {BRIDGE} up')
        _ip(self.namespace, ['link set dev lo up', f'address add {self.address}/24 dev eth0', 'link set dev eth0 up'])


def _hardware_address(number: int) -> str:
    return f'02:00:00:00:00:{number:02x}'


def _ip(namespace: Namespace, commands: Sequence[str]) -> None:
    done = subprocess.run([*namespace.launcher, 'ip', '-batch', '-'], input='\n'.join(commands) + '\n', stderr=subprocess.PIPE, text=True)
    if done.returncode:
        raise OSError(f'ip {commands}: {done.stderr.strip()}')


def _enter(descriptor: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(descriptor, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
