"""The options choose systems and libraries, which then take turns."""

import contextlib
import io
import itertools
import tempfile
import unittest
from pathlib import Path

from clients import Go, Java
from compare import arguments, chosen_systems
from figures import in_order_of_round
from systems import Earlier, Kafka, Thalweg


def names(words: str) -> list[str]:
    return [system.name for system in chosen_systems(arguments(words.split()))]


class Options(unittest.TestCase):
    def test_an_earlier_build_takes_turns_with_the_other_systems(self) -> None:
        self.assertEqual(names("--only thalweg,nats"), ["thalweg", "nats"])
        self.assertEqual(names("--before old --all --only thalweg,nats"), ["thalweg", "before", "nats"])
        self.assertEqual(names("--before old --clients"), ["thalweg", "before", "kafka"])

    def test_no_system_always_follows_the_same_one(self) -> None:
        turns = [name for nth in range(1, 4) for name in in_order_of_round(nth, names(""))]
        for name in names(""):
            self.assertGreater(len({first for first, second in itertools.pairwise(turns) if second == name}), 1)

    def test_options_that_do_not_go_together_are_refused(self) -> None:
        for words, remedy in {
            "--all": "needs --before",
            "--before old --work": "THALWEG_BIN",
            "--kafka-clients --durability os": "syncs every record",
            "--kafka-tools --durability os": "default durability",
            "--before old --read-cost": "THALWEG_BIN",
            "--rows far": "needs --zones",
            "--kinesis --rows far": "accepts replay",
            "--kinesis --durability os": "supports neither",
            "--zones --only nats": "only thalweg and kafka",
            "--clients --restart 5": "not allowed with",
            "--before old --clients --before-checkout /nowhere": "git worktree add",
        }.items():
            with contextlib.redirect_stderr(io.StringIO()) as said, self.assertRaises(SystemExit):
                arguments(words.split())
            self.assertIn(remedy, said.getvalue())

    def test_earlier_servers_get_the_earlier_library_if_it_has_a_program(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            (Path(folder) / "tests/compare/go").mkdir(parents=True)
            go, java = Go(earlier_checkout=Path(folder)), Java(earlier_checkout=Path(folder))
        self.assertEqual(go.command_for(Earlier("old")), [go.out.with_name("go-before") / "load", "thalweg"])
        self.assertEqual(go.command_for(Kafka()), [go.out / "load", "kafka"])
        self.assertEqual(java.command_for(Earlier("old")), java.command_for(Thalweg()))
        self.assertNotEqual(go.labels()["before"], java.labels()["before"])
