"""Two versions are compared within a round."""

import unittest

from versions import Reports, peak_memory, table


def reports(mb_per_s: float) -> Reports:
    load = {
        "mb_per_s": mb_per_s,
        "front_alone_cpu_s_per_gb": 2.0,
        "servers": {"cpu_s_per_gb": 8.0, "device_bytes_per_byte_and_replica": 1.0},
        "ack_latency_us": {"p99": 2000},
        "end_to_end_latency_us": {"p99": 3000},
        "after_ack_latency_us": {"p99": 1000},
    }
    loads = dict.fromkeys(("maximum", "after", "many shards", "single", "spread", "reader", "kinesis"), load)
    return loads | {"open": {"seconds": 1.0}, "memory": {"mebibytes": 300.0}}


class Versions(unittest.TestCase):
    def test_a_ratio_is_formed_within_a_round(self) -> None:
        slow_machine, idle_machine = (reports(10), reports(30)), (reports(100), reports(300))
        alike = (reports(50), reports(50))
        shown = table([slow_machine, alike, idle_machine])
        self.assertIn("| 16 shards, MB/s | 50 | 50 | 3.00 |", shown)
        self.assertIn("| one record a call, acknowledged, p99 ms | 2 | 2 | 1.00 |", shown)

    def test_the_peak_of_memory_is_read_from_the_status_of_a_process(self) -> None:
        self.assertEqual(peak_memory("Name:\tthalweg\nVmPeak:\t  900 kB\nVmHWM:\t  300 kB\n"), 300 * 1024)
