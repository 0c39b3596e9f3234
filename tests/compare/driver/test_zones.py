"""The three-zone mode chooses its programs, checks records and forms ratios."""

import json
import sys
import unittest

from clients import Python
from compare import arguments
from network import NEAR, Network
from systems import SOURCES, Thalweg
from zone_loads import HOME, ORDER_BYTES, Client, orders
from zone_table import BEFORE, KAFKA, LIMIT, ROWS, THALWEG, Results, table
from zones import chosen_systems

sys.path.append(str(SOURCES / "python"))
from ledger import Ledger


def cells(results: Results) -> list[list[str]]:
    return [line.split(" | ")[1:-2] for line in table(results).splitlines()[2:]]


class Zones(unittest.TestCase):
    def test_a_ratio_compares_medians_and_needs_a_measured_reference(self) -> None:
        results: Results = {(THALWEG, "bulk-1"): [40, 900, 50], (KAFKA, "bulk-1"): [100], (THALWEG, "bulk-16"): [70]}
        self.assertEqual(cells(results), [["50 (0.50×)", "100"], ["70", "–"]])

    def test_each_build_is_compared_with_its_own_rust_client(self) -> None:
        results: Results = {(THALWEG, "rust-3"): [10], (BEFORE, "rust-3"): [20]}
        results |= {(THALWEG, "python-3"): [12], (BEFORE, "python-3"): [60]}
        self.assertEqual(cells(results)[1], ["12.0 (1.20×)", "60 (3.00×)"])

    def test_a_row_with_only_a_limit_is_omitted(self) -> None:
        self.assertEqual(cells({(LIMIT, "lone-3"): [6]}), [])

    def test_a_reference_is_a_column_or_the_row_above(self) -> None:
        for nth, row in enumerate(ROWS):
            self.assertIn(row.reference, (None, KAFKA, LIMIT, ROWS[nth - 1].key))

    def test_an_earlier_build_uses_its_own_rust_client(self) -> None:
        earlier = chosen_systems(arguments(["--zones", "--before", "old"]))[BEFORE]
        assert isinstance(earlier, Thalweg)
        self.assertEqual((earlier.binary, earlier.server_binary), ("old", "old"))

    def test_a_client_names_its_zone_only_beside_a_node_of_the_current_build(self) -> None:
        def options(site: int, is_earlier: bool) -> list[str]:
            command = Client(Network(), Python(), "", 1, is_earlier).command("library_read", "", site, {})
            return [word for word in command if word.startswith("THALWEG_")]

        self.assertEqual(options(HOME, is_earlier=False), ["THALWEG_ZONE=zone-1"])
        self.assertEqual(options(NEAR, is_earlier=False), [])
        self.assertEqual(options(HOME, is_earlier=True), ["THALWEG_COMPRESSION=none"])

    def test_orders_are_json_of_one_size(self) -> None:
        self.assertEqual({len(order) for order in orders()}, {ORDER_BYTES})
        self.assertEqual(json.loads(next(orders()))["order"], 0)

    def test_the_ledger_detects_missing_repeated_reordered_and_changed_records(self) -> None:
        ledger = Ledger(4, [b"even", b"odd"])
        ledger.receive("a", 2, b"even")
        ledger.receive("b", 1, b"odd")
        for number, fault in {2: "duplicate", 4: "never written", 0: "after record 2", 3: "changed"}.items():
            with self.assertRaisesRegex(ValueError, fault):
                ledger.receive("a", number, b"even")
        self.assertEqual(ledger.missing, {0, 3})
