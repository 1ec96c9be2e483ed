"""Delays TCP packets in a network namespace, also on a kernel without netem.

A routing rule leads the packets through a tun device to delay.rs. No address changes, so the delay can change under open connections.
"""
import contextlib
import fcntl
import hashlib
import json
import pathlib
import socket
import struct
import subprocess
import time
from collections.abc import Iterator

from .namespace import NetworkNamespace
from .paths import ROOT
from .programs import installed
from .waiting import WAIT_S

SOURCE = pathlib.Path(__file__).resolve().with_name('delay.rs')
DEVICE = 'far'
MTU = 32768
QUEUED_PACKETS = 20_000
TABLE = 7
NICENESS = -15
PROBES = 5
# These numbers are from linux/if_tun.h.
TUNSETIFF = 0x400454CA
TUNSETOFFLOAD = 0x400454D0
IFF_TUN = 0x1
IFF_NO_PI = 0x1000
IFF_VNET_HDR = 0x4000
TUN_F_CSUM = 0x1
TUN_F_TSO4 = 0x2
# The kernel must take its own packets back. With early demultiplexing, the packets of an open connection would skip the rule.
SETTINGS = ('ip_forward=1', 'ip_early_demux=0', 'conf.all.route_localnet=1', 'conf.all.accept_local=1', 'conf.all.rp_filter=0', f'conf.{DEVICE}.rp_filter=0')
# If the only address beside loopback is one of IPv6, getaddrinfo refuses 127.0.0.1 to librdkafka.
WITHOUT_IPV6 = f'net.ipv6.conf.{DEVICE}.disable_ipv6=1'


def program() -> pathlib.Path:
    def build(directory: pathlib.Path) -> None:
        subprocess.run(['rustc', '--edition=2024', '-O', '--out-dir', directory, SOURCE], cwd=ROOT, check=True)
    return installed('delay', hashlib.sha256(SOURCE.read_bytes()).hexdigest()[:12], build) / 'delay'


class Delay:
    """Holds the packets that reach `address` through `interface` for half of a round trip, which is 0 at first. Raises OSError without a tun device."""

    def __init__(self, namespace: NetworkNamespace, interface: str, address: str) -> None:
        self.round_trip_ms = 0.0
        self._namespace = namespace
        self._rule = f'pref 10 iif {interface} ipproto tcp lookup {TABLE}'
        executable = program()
        with namespace.entered(), open('/dev/net/tun', 'r+b', buffering=0) as device:
            fcntl.ioctl(device, TUNSETIFF, struct.pack('16sH22x', DEVICE.encode(), IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
            # As with a network card, the kernel then spends no time on checksums and segments.
            fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
            subprocess.run([*namespace.launcher, 'sysctl', '-qew', WITHOUT_IPV6, *(f'net.ipv4.{setting}' for setting in SETTINGS)], check=True)
            # The table of local addresses usually comes before every rule.
            namespace.ip(f'link set dev {DEVICE} mtu {MTU} txqueuelen {QUEUED_PACKETS} up', 'rule add pref 100 lookup local', 'rule delete pref 0',
                         f'route add {address} dev {DEVICE} src {address} table {TABLE}')
            self._process = subprocess.Popen(['nice', f'--adjustment={NICENESS}', executable], stdin=subprocess.PIPE, stdout=device, text=True)

    def close(self) -> None:
        with self._process:
            self._process.kill()

    def set(self, round_trip_ms: float) -> None:
        """With 0, packets take their usual way."""
        print(round(1000 * round_trip_ms / 2), file=self._process.stdin, flush=True)
        if bool(round_trip_ms) != bool(self.round_trip_ms):
            self._namespace.ip(f'rule {"add" if round_trip_ms else "delete"} {self._rule}')
        self.round_trip_ms = round_trip_ms

    @contextlib.contextmanager
    def sparing(self, port: int) -> Iterator[None]:
        """Within the block, the packets to and from this port have no delay."""
        rules = [f'pref 5 ipproto tcp {end} {port} lookup local' for end in ('sport', 'dport')]
        self._namespace.ip(*(f'rule add {rule}' for rule in rules))
        try:
            yield
        finally:
            self._namespace.ip(*(f'rule delete {rule}' for rule in rules))

    def dropped(self) -> int:
        """The packets that the device has lost so far. Fails if the program has ended, because the device and the delay end with it."""
        assert self._process.poll() is None, 'the delay program has exited'
        [device] = json.loads(subprocess.check_output([*self._namespace.launcher, 'ip', '-json', '-statistics', 'link', 'show', DEVICE]))
        return sum(int(device['stats64'][direction]['dropped']) for direction in ('rx', 'tx'))


def measure_round_trip_ms(listener: socket.socket) -> float:
    """The shortest time for a byte to get from this thread's network to the listener and back."""
    times_s = []
    with socket.create_connection(listener.getsockname(), WAIT_S) as near, listener.accept()[0] as far:
        far.settimeout(WAIT_S)
        for _ in range(PROBES):
            began = time.perf_counter()
            near.send(b'.')
            far.send(far.recv(1))
            near.recv(1)
            times_s.append(time.perf_counter() - began)
    return 1000 * min(times_s)
