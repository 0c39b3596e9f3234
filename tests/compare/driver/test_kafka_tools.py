"""The output of Kafka's tools is understood, and becomes ratios."""

import json
import unittest

from figures import Turn
from kafka_tools import AS_SHIPPED, LOADS, consumed_per_second, json_payloads, produced_per_second, table

PRODUCED = """\
600 records sent, 120.0 records/sec (0.12 MB/sec), 3.0 ms avg latency, 9.0 ms max latency.
1000 records sent, 250.500000 records/sec (0.24 MB/sec), 3.00 ms avg latency, 9.00 ms max latency, \
2 ms 50th, 5 ms 95th, 8 ms 99th, 9 ms 99.9th.
"""
CONSUMED = """\
start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec
2026-01-01 10:00:00:000, 2026-01-01 10:00:04:000, 0.0954, 0.0238, 1000, 250.0000, 3000, 1000, 0.0954, 1000.0000
"""


class Output(unittest.TestCase):
    def test_the_rates_are_those_of_the_whole_run_without_the_rebalance(self) -> None:
        self.assertEqual(produced_per_second(PRODUCED, 1000), 250.5)
        self.assertEqual(consumed_per_second(CONSUMED, 1000), 1000)

    def test_a_run_with_missing_records_fails(self) -> None:
        for parse, output in ((produced_per_second, PRODUCED), (consumed_per_second, CONSUMED)):
            self.assertRaisesRegex(RuntimeError, "1001 records", parse, output, 1001)
            self.assertRaises(RuntimeError, parse, "", 1000)

    def test_payloads_are_json_of_the_given_size(self) -> None:
        payloads = list(json_payloads(200))
        self.assertEqual({len(payload.encode()) for payload in payloads}, {200})
        self.assertEqual(len({json.loads(payload)["id"] for payload in payloads}), len(payloads))


class Table(unittest.TestCase):
    def test_each_load_has_its_ratio_and_its_goal(self) -> None:
        speeds = {"thalweg": 30, "kafka": 20}
        turns = [Turn("run", 1, AS_SHIPPED, name, speeds[name], 5, client=it.name) for it in LOADS for name in speeds]
        self.assertIn("one partition | 30.0 | 20.0 | 1.50 | 3 | 5.0 | 5.0 |", table(turns) or "")
        self.assertIsNone(table(turns[:-1]))
