"""Processes are started, measured and ended."""

import os
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from servers import Processes, ask, cpu_seconds, cpu_ticks, free_ports
from systems import Nats


class Systems(unittest.TestCase):
    def test_a_program_answers_and_is_gone_after_the_end(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            processes = Processes(Path(folder))
            try:
                program = processes.start("echo", ["cat"], asks=True)
                self.assertEqual(ask(program, "question", 60), "question\n")
                self.assertGreaterEqual(cpu_seconds([program.pid]), 0)
            finally:
                processes.end()
        self.assertFalse(Path(f"/proc/{program.pid}").exists())

    def test_a_system_names_the_tools_that_are_missing(self) -> None:
        with mock.patch.dict(os.environ, PATH="/nowhere"):
            self.assertEqual(Nats().missing(), ["go"])

    def test_processor_time_is_read_behind_a_name_with_parentheses(self) -> None:
        self.assertEqual(cpu_ticks("7 (a) b (c)) S 1 2 3 4 5 6 7 8 9 10 300 20 0 0 20 0 1 0 9 9 9"), 320)

    def test_free_ports_differ(self) -> None:
        self.assertEqual(len(set(free_ports(20))), 20)
