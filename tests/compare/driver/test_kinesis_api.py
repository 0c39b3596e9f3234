"""The figures and the table of the Kinesis mode."""

import math
import unittest

from kinesis_api import BEFORE, NOW, Figure, cpu_s_per_gb, mb_per_s, ms_per_call, table, with_ratio


def round_of(now: float, before: float) -> dict[str, list[Figure]]:
    return {NOW: [Figure("cost", now, "3"), Figure("cut", 0)], BEFORE: [Figure("cost", before, "3"), Figure("cut", 0)]}


class Figures(unittest.TestCase):
    def test_costs_are_per_call_and_per_gigabyte_of_data(self) -> None:
        report = {"cpu": 2, "steps": 500, "records": 2_500_000, "seconds": 5}
        self.assertEqual((ms_per_call(report), cpu_s_per_gb(report), mb_per_s(report)), (4, 4, 100))

    def test_a_reference_too_small_to_measure_gives_no_ratio(self) -> None:
        self.assertEqual(with_ratio("many", 6, "few", 2, "1.5")[-1], Figure("ratio", 3, "1.5"))
        self.assertTrue(math.isnan(with_ratio("many", 6, "few", 0)[-1].value))

    def test_builds_are_compared_within_a_round(self) -> None:
        rounds = [round_of(1, 2), round_of(10, 40), round_of(300, 30)]
        self.assertEqual(
            table({"read": rounds}, [BEFORE, NOW]).splitlines()[2:],
            ["| read | cost | 30 | 10 | 0.50 | 3 |", "|  | cut | 0 | 0 | – |  |"],
        )

    def test_one_build_has_no_ratio(self) -> None:
        self.assertEqual(table({"put": [round_of(73000, 1)]}, [NOW]).splitlines()[2], "| put | cost | 73,000 | 3 |")
