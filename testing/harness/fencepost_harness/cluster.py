"""A KRaft cluster on loopback: Apache Kafka's controllers, with Java and Fencepost brokers."""
import base64
import collections
import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import time
import urllib.request

import replicas
from process import KAFKA, START_S, Node, free_port, k
from relay import Relay

WAIT_S, POLL_S, POLL_MAX_S = 90, 0.05, 0.5
FIRST_CONTROLLER = 1001
# Shorter waits and fewer threads than Kafka's defaults.
BRISK = ('broker.session.timeout.ms=6000', 'broker.heartbeat.interval.ms=1000', 'replica.lag.time.max.ms=3000', 'replica.fetch.backoff.ms=200',
         'controller.quorum.fetch.timeout.ms=5000', 'auto.leader.rebalance.enable=false', 'group.initial.rebalance.delay.ms=0',
         'offsets.topic.num.partitions=3', 'transaction.state.log.num.partitions=3', 'log.cleaner.backoff.ms=500',
         'log.cleaner.dedupe.buffer.size=4194304', 'num.network.threads=1', 'num.io.threads=2')

Partition = collections.namedtuple('Partition', 'leader epoch replicas isr')
taken_ports = set()


def new_port():
    while (port := free_port()) in taken_ports:
        pass
    taken_ports.add(port)
    return port


def new_uuid():
    """A random id in Kafka's text form. It never starts with a dash."""
    return base64.urlsafe_b64encode(b'\x14' + os.urandom(15)).decode().rstrip('=')


def until(what, condition, limit_s=WAIT_S):
    """Polls until `condition` returns something true, and returns that. A failed assertion or connection counts as false."""
    began = time.monotonic()
    while True:
        try:
            if last := condition():
                return last
        except (AssertionError, OSError, k.Closed) as error:
            last = error
        waited_s = time.monotonic() - began
        assert waited_s < limit_s, f'waited {limit_s} s for {what}: {last}'
        time.sleep(min(POLL_S + waited_s / 10, POLL_MAX_S))


def equal(found, expected):
    assert found == expected, f'expected {expected}, found {found}'
    return True


def matches(text, pattern):
    found = re.search(pattern, text, re.MULTILINE)
    assert found, f'no match for {pattern!r} in:\n{text}'
    return found


def ids(nodes):
    return [node.id for node in nodes]


class Member(Node):
    """A controller or broker. `settings` is a dict that is written out at each start."""

    def __init__(self, cluster, node_id, is_java, name=None):
        self.cluster, self.id, self.is_java, self.folder = cluster, node_id, is_java, cluster.folder / (name or str(node_id))
        self.folder.mkdir(parents=True)
        self.data, self.properties = self.folder / 'data', self.folder / 'server.properties'
        super().__init__(cluster.executable, self.data, port=new_port(), log=self.folder / 'server.log')
        self.settings, self.relay, self.is_paused, self.should_run, self.production = {}, None, False, False, False

    def set(self, *settings):
        self.settings.update(setting.split('=', 1) for setting in settings)
        self.properties.write_text(''.join(f'{key}={value}\n' for key, value in self.settings.items()))

    def format(self, *options, cluster_id=None):
        """Formats the directories with Kafka's storage tool."""
        self.cluster.kafka.tool('storage', 'format', '-t', cluster_id or self.cluster.id, '-c', self.properties, *options)

    def spawn(self, **options):
        self.set()
        program = self.cluster.kafka.java('kafka.Kafka', self.production) if self.is_java else [self.cluster.executable, 'serve', '--config']
        self.command, self.is_paused, self.should_run = [*program, self.properties], False, True
        super().spawn(cwd=self.folder, **options)

    def start(self):
        self.cluster.start(self)

    def end(self, *how):
        self.should_run = False
        return super().end(*how)

    def exit_status(self):
        """Waits for the process to exit by itself."""
        self.should_run = False
        return self.process.wait(WAIT_S)

    def pause(self):
        self.is_paused = True
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.is_paused = False
        self.process.send_signal(signal.SIGCONT)

    def ask(self, verb, *arguments, **options):
        """Calls a method of the raw client, or sends a request, on a new connection."""
        probe = self.probe()
        with contextlib.closing(probe.conn):
            return getattr(probe, verb)(*arguments, **options) if isinstance(verb, str) else probe.conn.call(verb)

    def metadata(self, topics=None, create=False):
        named = topics and [k.MetadataRequest.MetadataRequestTopic(name=topic) for topic in topics]
        return self.ask(k.MetadataRequest[8](topics=named, allow_auto_topic_creation=create, include_cluster_authorized_operations=False,
                                            include_topic_authorized_operations=False))

    def unfenced(self):
        """The ids of the brokers that this one lists."""
        return {broker.node_id for broker in self.metadata([]).brokers}

    def partitions(self, topic):
        found = self.metadata([topic]).topics[0]
        equal(k.error_name(found.error_code), 'NONE')
        ordered = sorted(found.partitions, key=lambda one: one.partition_index)
        return [Partition(one.leader_id, one.leader_epoch, list(one.replica_nodes), set(one.isr_nodes)) for one in ordered]

    def offset(self, topic, which=k.LATEST, partition=0):
        error, offset = self.ask('list_offset', topic, which, partition)
        equal(error, 'NONE')
        return offset

    def write(self, topic, *values, keys=None, **options):
        """Produces one batch without retries, and returns the name of the error."""
        return self.ask('produce', topic, k.batch(list(values), keys=keys), **options)[0]

    def values(self, topic):
        """The values in the first fetch response for partition 0."""
        fetched = self.ask('fetch', topic, max_wait_ms=0)
        equal(fetched['error'], 'NONE')
        return [value for batch in fetched['batches'] for _, value in batch.get('records', [])]

    def replica(self, topic, partition=0):
        """The directory of a replica, or None."""
        paths = (pathlib.Path(directory, f'{topic}-{partition}') for directory in self.settings['log.dirs'].split(','))
        return next((path for path in paths if path.is_dir()), None)

    def metric(self, name):
        """The sum over the series of a Fencepost broker whose name and labels start with this pattern."""
        with urllib.request.urlopen(f'http://{self.settings["fencepost.metrics.listener"]}/metrics', timeout=WAIT_S) as page:
            values = re.findall(rf'^{name}\b.* (\S+)$', page.read().decode(), re.MULTILINE)
        assert values, f'broker {self.id} has no metric {name}'
        return sum(map(float, values))

    def await_metric(self, name, condition):
        """Does nothing for a Java broker, which has no such page."""
        if not self.is_java:
            until(f'{name} of broker {self.id}', lambda: condition(self.metric(name)))


class Cluster:
    """`settings` apply to every node. Clients use the listener PLAINTEXT, and brokers use INTERNAL."""

    def __init__(self, kafka, executable, folder, settings):
        self.kafka, self.executable, self.folder, self.id = kafka, executable, folder, new_uuid()
        self.controllers, self.brokers = [], []
        self.settings = ['controller.listener.names=CONTROLLER', f'initial.broker.registration.timeout.ms={START_S * 1000}',
                         'listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT', *settings]
        folder.mkdir(parents=True)

    def close(self):
        for node in self.brokers + self.controllers:
            node.kill()
            if node.relay:
                node.relay.close()

    def controller(self, node_id, *settings):
        """Adds a controller that is neither formatted nor started."""
        node = Member(self, node_id, True, f'controller-{node_id}')
        node.set('process.roles=controller', f'node.id={node_id}', f'listeners=CONTROLLER://{node.bootstrap}', f'log.dirs={node.data}',
                 *self.settings, *settings)
        self.controllers.append(node)
        return node

    def start_quorum(self, count, static=False, format_options=()):
        nodes = [self.controller(FIRST_CONTROLLER + n) for n in range(count)]
        voters = [f'{node.id}@{node.bootstrap}' for node in nodes]
        if static:
            self.settings.append('controller.quorum.voters=' + ','.join(voters))
        else:
            self.settings.append('controller.quorum.bootstrap.servers=' + ','.join(node.bootstrap for node in nodes))
            format_options = [*format_options, '--initial-controllers', ','.join(f'{voter}:{new_uuid()}' for voter in voters)]
        for node in nodes:
            node.set(self.settings[-1])
            node.format(*format_options)
        self.start(*nodes)

    def broker(self, node_id, *settings, java=False, relayed=False, formatted=True, name=None):
        """Adds a broker without starting it. If `relayed`, other brokers reach it through its `relay`."""
        node, internal = Member(self, node_id, java or self.executable == KAFKA, name), new_port()
        node.relay = Relay(new_port(), internal) if relayed else None
        node.internal = f'127.0.0.1:{node.relay.port if relayed else internal}'
        node.set('process.roles=broker', f'node.id={node_id}', f'log.dirs={node.data}', 'inter.broker.listener.name=INTERNAL',
                 f'listeners=PLAINTEXT://{node.bootstrap},INTERNAL://127.0.0.1:{internal}', f'fencepost.metrics.listener=127.0.0.1:{new_port()}',
                 f'advertised.listeners=PLAINTEXT://{node.bootstrap},INTERNAL://{node.internal}', *self.settings, *settings)
        self.brokers.append(node)
        if formatted:
            node.format()
        return node

    def start(self, *nodes):
        """Starts those that are not running. Returns all once every serving broker lists the brokers among them."""
        stopped = [node for node in nodes if not node.alive()]
        for node in stopped:
            node.spawn()
        for node in stopped:
            node.wait_for_port(poll_s=0.1)
        wanted = {node.id for node in nodes if node in self.brokers}
        if wanted:
            until(f'brokers {wanted} to be unfenced', lambda: all(wanted <= node.unfenced() for node in self.serving()), START_S)
        return nodes

    def serving(self):
        """The brokers that are neither stopped nor paused. An unexpected exit ends the scenario at once."""
        for node in self.brokers + self.controllers:
            if node.should_run and not node.alive():
                raise RuntimeError(f'node {node.id} exited with status {node.process.returncode}:\n{node.tail()}')
        return [node for node in self.brokers if node.should_run and not node.is_paused]

    def node(self, node_id):
        return next(node for node in self.brokers + self.controllers if node.id == node_id)

    def entry(self):
        """A serving broker: Fencepost if there is one."""
        return min(self.serving(), key=lambda node: node.is_java)

    def tool(self, name, line, *arguments, via=None, ok=True):
        """Runs a tool with the words of `line`, then `arguments`, and one broker as its bootstrap server."""
        words, server = [*line.split(), *arguments], ['--bootstrap-server', (via or self.entry()).bootstrap]
        return self.kafka.tool(name, *(words + server if name == 'cluster' else server + words), ok=ok)

    def fencepost(self, line, status=0):
        """Runs a command of Fencepost against the cluster, and returns its output."""
        done = subprocess.run([self.executable, *line.split(), '-b', self.entry().bootstrap], capture_output=True, text=True, timeout=WAIT_S)
        assert done.returncode == status, done
        return done.stdout

    def shows(self, name, line, pattern, **options):
        """Repeats a tool until its output matches."""
        return until(f'{name} {line}', lambda: matches(self.tool(name, line, **options), pattern))

    def json_file(self, partitions):
        path = self.folder / 'partitions.json'
        path.write_text(json.dumps({'version': 1, 'partitions': partitions}))
        return path

    def create(self, topic, assignment, *configs):
        """Creates a topic. `assignment` has a list of brokers for each partition."""
        text = ','.join(':'.join(map(str, ids(nodes))) for nodes in assignment)
        self.tool('topics', f'--create --topic {topic} --replica-assignment {text}', *(f'--config={config}' for config in configs))
        for index, nodes in enumerate(assignment):
            self.elect(topic, nodes[0], index)

    def await_state(self, topic, partition=0, **expected):
        """Waits until every serving broker shows this `leader` (a broker or None), `isr` or `replicas` (lists of brokers)."""
        convert = {'leader': lambda node: node.id if node else -1, 'isr': lambda nodes: set(ids(nodes)), 'replicas': ids}
        wanted = {field: convert[field](value) for field, value in expected.items()}

        def shown():
            states = [node.partitions(topic)[partition] for node in self.serving()]
            return states and all(equal(state, state._replace(**wanted)) for state in states)
        until(f'{topic}-{partition}', shown)
        if expected.get('leader'):
            until(f'the leader of {topic}-{partition}', lambda: expected['leader'].offset(topic, k.EARLIEST, partition) >= 0)

    def await_in_sync(self, topic):
        until(f'the ISRs of {topic}', lambda: all(equal(state.isr, set(state.replicas)) for node in self.serving() for state in node.partitions(topic)))

    def await_fenced(self, broker):
        until(f'broker {broker.id} to be fenced', lambda: all(broker.id not in node.unfenced() for node in self.serving()))

    def reassign(self, topic, assignment, *options, meanwhile=None):
        """Moves a topic with the reassignment tool, and waits for the end."""
        plan = self.json_file([{'topic': topic, 'partition': index, 'replicas': ids(nodes)} for index, nodes in enumerate(assignment)])
        self.tool('reassign-partitions', '--execute --reassignment-json-file', plan, *options)
        if meanwhile:
            meanwhile()
        for index, nodes in enumerate(assignment):
            self.await_state(topic, index, replicas=nodes, isr=nodes)
        # This also removes the throttles.
        equal(self.tool('reassign-partitions', '--verify --reassignment-json-file', plan).count('is completed'), len(assignment))

    def elect(self, topic, leader, partition=0, kind='preferred'):
        """Runs elections until `leader` leads."""
        def leads():
            if leader.partitions(topic)[partition].leader != leader.id:
                self.tool('leader-election', f'--election-type {kind} --topic {topic} --partition {partition}')
            return leader.partitions(topic)[partition].leader == leader.id
        until(f'broker {leader.id} to lead {topic}-{partition}', leads)
        self.await_state(topic, partition, leader=leader)

    def topics(self):
        return [topic.name for topic in self.entry().metadata().topics] if self.serving() else []

    def compare(self, *topics):
        """Compares the replicas on all serving brokers, of these topics or of all. Returns the bytes compared."""
        def compared(topic, index, state):
            serving = {node.id: node for node in self.serving()}
            nodes = [serving[one] for one in state.replicas if one in serving]
            if len(nodes) < 2:
                return 0
            assert state.leader in serving and state.isr >= set(ids(nodes)), state
            leader, directories = serving[state.leader], [node.replica(topic, index) for node in nodes]
            start, end = leader.offset(topic, k.EARLIEST, index), leader.offset(topic, k.LATEST, index)
            assert all(directories) or start == end, f'a replica has no directory: {directories}'
            return replicas.compare(directories, start, end) if start < end else 0

        def size(topic):
            sizes = []

            def go_on():
                for state in self.entry().partitions(topic)[len(sizes):]:
                    sizes.append(compared(topic, len(sizes), state))
                return True
            until(f'equal replicas of {topic}', go_on)
            return sum(sizes)
        return sum(map(size, topics or self.topics()))

    def delete(self, *topics):
        """Deletes topics, and waits until their directories are gone."""
        self.tool('topics', f'--delete --topic {"|".join(topics)}')
        until(f'{topics} to be deleted', lambda: not any(node.replica(topic) for node in self.serving() for topic in topics))
