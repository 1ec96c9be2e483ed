"""The harness's cluster as these scenarios use it: with the verbs of kprobe, and administered through Kafka's tools."""
import json

from fencepost_harness import cluster
from fencepost_harness.cluster import ids
from fencepost_harness.waiting import equal, matches, until

import kprobe as k


class Member(cluster.Member):
    def ask(self, verb, *arguments, **options):
        """Calls a method of the raw client, or sends a request, on a new connection."""
        probe = self.probe()
        with probe.conn:
            return getattr(probe, verb)(*arguments, **options) if isinstance(verb, str) else probe.conn.call(verb)

    def write(self, topic, *values, keys=None, **options):
        """Produces one batch without retries, and returns the name of the error."""
        return self.ask('produce', topic, k.batch(list(values), keys=keys), **options)[0]

    def values(self, topic):
        """The values in the first fetch response for partition 0."""
        fetched = self.ask('fetch', topic, max_wait_ms=0)
        equal(fetched['error'], 'NONE')
        return [value for batch in fetched['batches'] for _, value in batch.get('records', [])]


class Cluster(cluster.Cluster):
    member_class = Member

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

    def delete(self, *topics):
        """Deletes topics, and waits until their directories are gone."""
        self.tool('topics', f'--delete --topic {"|".join(topics)}')
        until(f'{topics} to be deleted', lambda: not any(node.replica(topic) for node in self.serving() for topic in topics))
