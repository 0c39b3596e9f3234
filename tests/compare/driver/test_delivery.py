"""The figures about deliveries."""

import unittest

from delivery import delivered_records, table


class Figures(unittest.TestCase):
    def test_records_are_summed_over_nodes_and_deliveries(self) -> None:
        lines = [f'thalweg_delivery_records_total{{delivery="{name}"}} 2' for name in ("d1", "d1", "d2", "other")]
        self.assertEqual(delivered_records("\n".join(lines), "d"), 6)

    def test_a_figure_is_the_median_of_the_rounds_that_have_it(self) -> None:
        rows = table([{"a": 1}, {"a": 9}, {"a": 2}, {"b": 5}]).splitlines()[2:]
        self.assertEqual(rows, ["| a | 2 |", "| b | 5 |"])
