"""The growth of the cost of reading with the number of partitions."""

import unittest

from figures import Turn
from kafka_tools import AS_SHIPPED
from read_cost import table


def turn(system: str, load: str, cpu_s_per_gb: float) -> Turn:
    return Turn("run", 1, AS_SHIPPED, system, 100, cpu_s_per_gb, client=load)


class Growth(unittest.TestCase):
    def test_it_compares_the_loads_of_one_system(self) -> None:
        turns = [turn("thalweg", "tail-12", 4), turn("thalweg", "tail-480", 5), turn("kafka", "tail-12", 1)]
        rows = (table(turns, {"thalweg": "Thalweg", "kafka": "Kafka"}) or "").splitlines()[2:]
        self.assertEqual(rows, ["| Thalweg, tail | 4.0 | 5.0 | 1.25 |"])

    def test_there_is_no_table_without_both_numbers_of_partitions(self) -> None:
        self.assertIsNone(table([turn("thalweg", "tail-12", 4)], {"thalweg": "Thalweg"}))
