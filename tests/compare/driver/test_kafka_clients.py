"""The ratios of the comparison with Kafka's client."""

import unittest

from figures import SAME_CLIENT, Turn
from kafka_clients import ratios


def turn(system: str, written: float, read: float, client: str = SAME_CLIENT) -> Turn:
    return Turn("run", 1, "fsync", system, written, 1, client=client, read_mb_per_s=read)


class Ratios(unittest.TestCase):
    def test_they_are_multiples_of_kafka_with_the_same_client(self) -> None:
        printed = ratios([turn("thalweg", 150, 200), turn("kafka", 50, 800), turn("kafka", 1, 1, "go")])
        self.assertRegex(printed or "", r"writes 3\.00 times .*\n.* backlog 0\.25 times")

    def test_there_are_none_if_a_system_has_failed(self) -> None:
        self.assertIsNone(ratios([turn("kafka", 50, 800)]))
