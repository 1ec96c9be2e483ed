"""A cluster as on separate machines: each node has a network namespace and a disk image, and every connection uses TLS."""
import json
import pathlib
import random
import ssl
from collections.abc import Container, Iterable
from typing import Any, cast

from .certificates import make_certificates
from .client import Client
from .cluster import BRISK, REPLICATED, Cluster, Member
from .disk import MIB, Disk
from .lab import Lab
from .network import Network
from .programs import debian

FILE_SYSTEMS = {'controller-1001': 'ext4', 'controller-1002': 'ext4', 'controller-1003': 'ext4', '1': 'ext4', '2': 'xfs', '3': 'ext4'}
FREE_BYTES = 200 * MIB
INTERNAL_PORT = 9093
METRICS_PORT = 9094
# A machine that is cut off gives no error, so a raw client must give up by itself.
REQUEST_S = 10
# Each request that times out costs a controller another TLS handshake. With shorter limits it does little else on a busy machine.
PATIENT = ('broker.session.timeout.ms=9000', 'broker.heartbeat.interval.ms=2000', 'controller.quorum.request.timeout.ms=5000')
# As with the default timeouts, a Java broker gives up a verification before librdkafka gives up its Produce. Otherwise it reads the old
# batches of the abandoned connection later, and locks their producer out (test_delayed_requests.py).
BEFORE_CLIENTS = tuple(f'{key}=4000' for key in ('request.timeout.ms', 'socket.connection.setup.timeout.ms', 'socket.connection.setup.timeout.max.ms'))


class Machine(Member):
    """A node with its `disk`, and its `link` to the network."""

    def __init__(self, cluster: 'Machines', node_id: int, is_java: bool, name: str | None = None) -> None:
        super().__init__(cluster, node_id, is_java, name)
        self.disk = cluster.disks[self.folder.name]
        self.link = cluster.links[self.folder.name]
        self.data = self.disk.data
        self.host = self.link.address
        self.bootstrap = f'{self.host}:{self.port}'
        self._tls = ssl.create_default_context(cafile=cluster.ca)
        self._handles_max = cluster.handles_max
        self._is_off = False

    def spawn(self, **options: Any) -> None:
        if self._is_off:
            self.link.reboot()
            self._is_off = False
        self.launcher = self.link.namespace.launcher + self.disk.launcher
        if self._handles_max and not self.is_java:
            self.launcher += ['prlimit', f'--nofile={self._handles_max}']
        super().spawn(**options)

    def connect(self, timeout_s: float = REQUEST_S) -> Client:
        return Client(self.port, timeout_s, self.host, self._tls)

    def cut_power(self, chance: random.Random, writes_back: bool = True, goes_back: bool = False) -> None:
        """The machine is silent until the next start. With `writes_back`, the kernel has written some of the page cache back.

        If it `goes_back`, its disk returns as it was at the last snapshot.
        """
        self.link.unplug()
        self.kill()
        if writes_back:
            self.disk.write_back_some(chance)
        # A disk can also fail and be mounted again under a kernel that stays up.
        self.disk.cut_power(reboots=chance.random() < 2 / 3, goes_back=goes_back)
        self._is_off = True


class Machines(Cluster):
    """Three running controllers and three running brokers. The test is on their network from here on, and can download nothing.

    `timeouts` are the settings that shorten the default waits. `round_trip_ms` overrides the option --round-trip-ms.
    `handles_max` limits the open files of the Fencepost brokers.
    """

    member_class = Machine

    def __init__(self, lab: Lab, *settings: str, java: Container[int] = (), timeouts: Iterable[str] = (*BRISK, *PATIENT),
                 round_trip_ms: float | None = None, handles_max: int | None = None) -> None:
        lab.end_clusters()
        self.handles_max = handles_max
        self.ca = lab.folder / 'ca.crt'
        self.trust = ['ssl.truststore.type=PEM', f'ssl.truststore.location={self.ca}']
        tls = ['listener.security.protocol.map=CONTROLLER:SSL,SSL:SSL,INTERNAL:SSL', *self.trust,
               'ssl.keystore.type=PEM', f'ssl.keystore.location={lab.folder}/node.pem',
               'listener.name.controller.ssl.client.auth=required', 'listener.name.internal.ssl.client.auth=required']
        super().__init__(lab.release(), lab.executable, lab.folder / 'cluster', [*timeouts, *REPLICATED, *tls, *settings])
        lab.clusters.append(self)
        debian('iproute2', pathlib.Path('/sbin/ip'))
        debian('nftables', pathlib.Path('/usr/sbin/nft'))
        debian('strace')
        self.disks = {name: Disk(lab, kind, FREE_BYTES, f'disk-{name}') for name, kind in FILE_SYSTEMS.items()}
        network = Network(lab, lab.options.round_trip_ms if round_trip_ms is None else round_trip_ms)
        self.links = {name: network.host() for name in FILE_SYSTEMS}
        if network.round_trip_ms:
            lab.note(f'a round trip takes {self.links["1"].measure_round_trip_ms():.1f} ms')
        make_certificates(lab.folder, 'node', addresses=[link.address for link in self.links.values()])
        try:
            self.start_quorum(3)
            for number in (1, 2, 3):
                node = self.broker(number, *BEFORE_CLIENTS if number in java else (), java=number in java, formatted=False)
                node.internal = f'{node.host}:{INTERNAL_PORT}'
                listeners = f'listeners=SSL://{node.bootstrap},INTERNAL://{node.internal}'
                node.set(listeners, f'advertised.{listeners}', f'fencepost.metrics.listener={node.host}:{METRICS_PORT}')
                node.format()
        finally:
            # The JVM of the tools is on this network, where it is of no use to the next test.
            self.kafka.close()
        for disk in self.disks.values():
            disk.sync()
        self.start(*self.brokers)

    def active_controller(self, *asked: Member) -> Machine:
        """Fails unless these controllers, or all, name the same one."""
        leaders = {json.loads((node.data / '__cluster_metadata-0/quorum-state').read_text())['leaderId'] for node in asked or self.controllers}
        assert len(leaders) == 1 and -1 not in leaders, f'the controllers follow {leaders}'
        return cast(Machine, self.node(leaders.pop()))
