"""The figures are compared as README.md says."""

import unittest
from dataclasses import replace

from figures import Turn, relative, table

THALWEG = Turn("run", 1, "fsync", "thalweg", 100, 5, 2, (1, 2), (3, 40))


def turn(system: str, nth: int, mb_per_s: float, durability: str = "fsync") -> Turn:
    return replace(THALWEG, system=system, round=nth, mb_per_s=mb_per_s, durability=durability)


class Figures(unittest.TestCase):
    def test_a_ratio_is_formed_within_a_round(self) -> None:
        slow_machine = [turn("thalweg", 1, 10), turn("kafka", 1, 5)]
        idle_machine = [turn("thalweg", 2, 100), turn("kafka", 2, 50)]
        alone = [turn("kafka", 3, 500)]
        self.assertEqual(relative(slow_machine + idle_machine + alone, "kafka", lambda each: each.mb_per_s), 0.5)

    def test_no_ratio_is_formed_between_classes_or_runs(self) -> None:
        turns = [THALWEG, turn("kafka", 1, 50, "os"), replace(turn("kafka", 1, 50), run="another")]
        self.assertIsNone(relative(turns, "kafka", lambda each: each.mb_per_s))

    def test_the_table_has_medians_and_a_row_for_each_measured_system(self) -> None:
        nats = replace(turn("nats", 1, 250), disk_bytes_per_byte=None, end_to_end_ms=None)
        turns = [THALWEG, turn("thalweg", 2, 90), turn("thalweg", 3, 300), nats, turn("kafka", 1, 50, "os")]
        shown = table(turns, "fsync", {"thalweg": "Thalweg 1", "kafka": "Kafka 4", "nats": "NATS"})
        self.assertEqual(
            shown.splitlines()[2:],
            [
                "| Thalweg 1 | 100 | 5.0 | 2.00 | 1.0 / 2.0 | 3.0 / 40 |",
                "| NATS | 250 (2.50×) | 5.0 (1.00×) | – | 1.0 / 2.0 | – |",
            ],
        )

    def test_client_libraries_are_compared_by_language(self) -> None:
        python = replace(THALWEG, client="python", read_mb_per_s=40, read_cpu_s_per_gb=10)
        kafka = replace(python, system="kafka", mb_per_s=50, read_mb_per_s=80)
        shown = table([THALWEG, python, kafka, replace(kafka, client="go")], "fsync", {"kafka": "Kafka"}, "python")
        self.assertEqual(shown.splitlines()[2:], ["| Kafka | 50 (0.50×) | 5.0 (1.00×) | 80 (2.00×) | 10.0 (1.00×) |"])

    def test_a_results_file_gives_back_what_was_added(self) -> None:
        for each in (THALWEG, replace(THALWEG, end_to_end_ms=None, disk_bytes_per_byte=None)):
            self.assertEqual(Turn.from_json(each.to_json()), each)
