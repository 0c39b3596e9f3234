"""The calls of Confluent's Schema Registry, which is not available from Maven Central.

They follow its classes `KafkaStore` and `SchemaRegistryCoordinator`.
"""

import json
import struct
from contextlib import closing, suppress

from confluent_kafka import KafkaException
from confluent_kafka.admin import NewTopic

from brokers import Topic, record_of, take
from cluster import eventually
from compacted import has_removed, table
from jvm import existing
from test_configs import described
from test_groups import ask
from wire import JOIN_GROUP, LEAVE_GROUP, SYNC_GROUP, array, blob, code, text

GROUP = text("schema-registry")
SESSION_MS = 10_000
NOOP = b'{"keytype":"NOOP","magic":0}'


class Registry:
    """An instance that has no state of its own. It loads the topic, and becomes the leader."""

    def __init__(self, cluster):
        self.topic, self.loaded = Topic(cluster, 1, "_schemas"), []
        if found := existing(cluster, self.topic.name):
            assert (found.partitions, described(found)["cleanup.policy"].value) == (1, "compact")
        else:
            admin = self.topic.admin()
            admin.create_topics([NewTopic("_schemas", 1, 3, config={"cleanup.policy": "compact"})])["_schemas"].result()
        self.reader = self.topic.consumer()
        self.reader.assign(self.topic.each_partition())
        self.elect()

    def elect(self):
        self.member = eventually(self.join)
        # The offset of this tombstone tells the new leader when it has loaded all records.
        self.put(NOOP, None)

    def join(self):
        identity = blob(b'{"host":"registry","port":8081,"master_eligibility":true,"scheme":"http","version":1}')
        fields = [GROUP, struct.pack(">i", SESSION_MS), text(""), text("sr"), array(text("v0") + identity)]
        joined = ask(self.topic, JOIN_GROUP, *fields)
        if code(joined):
            return None
        generation, rest = joined[2:6], joined[6:].removeprefix(text("v0"))
        member = rest[: 2 + int.from_bytes(rest[:2])]
        assert rest == member + member + array(member + identity), "the only member leads"
        synced = ask(self.topic, SYNC_GROUP, GROUP, generation, member, array(member + identity))
        return synced == bytes(2) + identity and member

    def put(self, key, value):
        """The producer does not retry, so the caller of the registry repeats a request that has failed."""

        def write():
            with suppress(KafkaException):
                return self.topic.write([(key, value)], {"enable.idempotence": False, "retries": 0})

        [written] = eventually(write)
        while written not in self.loaded:
            self.loaded += map(record_of, take(self.reader, 1))

    def close(self):
        ask(self.topic, LEAVE_GROUP, GROUP, self.member)
        self.reader.close()


def test_a_new_instance_loads_the_schemas_that_were_not_deleted(cluster):
    expected = {}

    def store(registry, version, **fields):
        key = json.dumps({"keytype": "SCHEMA", "subject": "orders-value", "version": version, "magic": 1}).encode()
        expected[key] = json.dumps({"id": version, "schema": '"string"', **fields}).encode() if fields else None
        registry.put(key, expected[key])

    with closing(Registry(cluster)) as first:
        for version in range(1, 7):
            store(first, version, deleted=False)
        registered = [record for record in first.loaded if record.value]
        cluster.restart_coordinator()
        first.elect()
        for version in range(1, 5):
            store(first, version, deleted=True)
        for version in range(1, 3):
            store(first, version)
        for version in range(7, 13):
            store(first, version, deleted=False)
    eventually(lambda: has_removed(first.topic, registered))
    with closing(Registry(cluster)) as second:
        assert table(second.loaded) == table(first.loaded) == {key: value for key, value in expected.items() if value}
