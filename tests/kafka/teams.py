"""A team: an access key for a prefix, and a topic with that prefix."""

from dataclasses import replace

from kafka.record.default_records import DefaultRecordBatchBuilder

from brokers import NAMES, Topic
from wire import Link

GZIP = 1


def batch(value, codec=0):
    builder = DefaultRecordBatchBuilder(2, codec, False, -1, -1, -1, 1_024)
    builder.append(0, 1, None, value, [])
    return bytes(builder.build())


def with_key(topic, key, mechanism="PLAIN"):
    settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism}
    return replace(topic, settings=settings | {"sasl.username": key[0], "sasl.password": key[1]})


class Team:
    def __init__(self, cluster, *options, partitions=1):
        self.cluster = cluster
        self.prefix = f"{next(NAMES)}-"
        self.key = self.new_key(*options)
        self.topic = with_key(Topic(cluster, partitions, f"{self.prefix}data").create(1), self.key)

    def new_key(self, *options):
        [key] = self.cluster.run("admin", "access-key", "create", "--streams", f"{self.prefix}*", *options)
        return key["id"], key["secret"]

    def link(self, **options):
        return Link(self.cluster.servers, self.key, **options)
