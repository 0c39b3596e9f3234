"""Topic IDs, and request versions that are not served."""

import pytest

from cluster import eventually
from wire import METADATA, Link, code

DELETE_TOPICS = 20
UNKNOWN_TOPIC_ID = 100
# In a flexible version: no tagged fields in the header, and a list with one entry.
ONE_TOPIC = b"\0\2"


def test_the_id_of_a_deleted_topic_does_not_refer_to_a_later_topic_of_its_name(cluster, topic):
    name = bytes([len(topic.name) + 1]) + topic.name.encode()
    with Link(cluster.servers.split(",")[0]) as link:

        def described_id(topic_id, topic_name):
            return link.ask(METADATA, 12, ONE_TOPIC, topic_id, topic_name, bytes(4)).partition(name)[2][:16]

        def delete(topic_id):
            return code(link.ask(DELETE_TOPICS, 6, ONE_TOPIC, b"\0", topic_id, bytes(6)).partition(topic_id)[2])

        eventually(lambda: any(described_id(bytes(16), name)))
        first = described_id(bytes(16), name)
        assert described_id(first, b"\0") == first
        assert delete(first) == 0
        topic.create()
        eventually(lambda: described_id(bytes(16), name) not in (first, bytes(16)))
        assert (described_id(first, b"\0"), delete(first)) == (b"", UNKNOWN_TOPIC_ID)


def test_an_unsupported_version_is_logged_with_its_client(cluster):
    def is_logged():
        with Link(cluster.servers.split(",")[0]) as link, pytest.raises(ConnectionError):
            link.ask(METADATA, 99)
        return cluster.has_logged("client `test` sent unsupported version 99 of Metadata", "0 to 13")

    eventually(is_logged)
