"""The rules of the runner, and its pool with real processes."""

import contextlib
import io
import os
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from dataclasses import replace
from pathlib import Path
from unittest import mock

import cargo
import conda
import evidence
import inputs
import main
import plan
import pool
import report
from jobs import (
    Cost,
    Interruption,
    Job,
    Outcome,
    Repeat,
    failed_tests,
    flaky_tests,
    names_one_test,
    passed_count,
    repetition,
    skips,
)
from memory import Memory
from suites import GATE, LOG, NODE, READ_NO_SOURCES, RESULTS

ROOT = Path(__file__).parents[2]
PROGRAM = Job("system", ("system",), repeat=Repeat.LIBTEST)
TWO_FAILED = """
failures:

---- a::one stdout ----
failures:
    printed_by_the_test

failures:
    a::one
    b::two

test result: FAILED. 5 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished in 1.00s

"""


def shell(name, script, **more):
    return Job(name, ("sh", "-c", script), **more)


class Repetitions(unittest.TestCase):
    def test_only_the_failed_tests_are_repeated(self):
        outcome = Outcome(PROGRAM, 101, TWO_FAILED)
        self.assertEqual(repetition(outcome).arguments, ("system", "--exact", "a::one", "b::two"))
        self.assertEqual(passed_count(outcome), 5)

    def test_a_crashed_program_is_repeated_whole(self):
        crashed = Outcome(PROGRAM, -6, TWO_FAILED + "test c::three ... \nstack overflow\n")
        self.assertEqual(repetition(crashed), PROGRAM)

    def test_the_deadline_hides_no_failure(self):
        for output, failed in [("test a ... ok\n", False), ("test a ... FAILED\n", True), ("FAILED a.py::b\n", True)]:
            outcome = Outcome(PROGRAM, 0, output, interruption=Interruption.DEADLINE)
            self.assertEqual((outcome.passed, outcome.failed), (False, failed))

    def test_pytest_repeats_its_failed_tests_unless_a_fixture_has_failed(self):
        job = Job("sql", ("make", "test-sql"), repeat=Repeat.PYTEST)
        output = "FAILED a.py::test_x[1; 2] - no\nFAILED a.py::test_x[3]\n2 failed, 7 passed in 1s\n"
        self.assertEqual(repetition(Outcome(job, 2, output)).arguments, ("make", "test-sql", "ARGS=a.py::test_x"))
        self.assertEqual(passed_count(Outcome(job, 2, output)), 7)
        self.assertEqual(failed_tests(Outcome(job, 2, "ERROR a.py::test_y\n" + output)), ())


class Plans(unittest.TestCase):
    def test_each_test_is_in_one_job_and_a_new_one_in_make_test(self):
        tests = ["new", "firehose::boto3_delivers", "firehose::other", "the_go_library_passes", "the_go_sdk_works"]
        jobs = plan.divide(Job("clients", ("clients",), suite="node"), tests)
        self.assertEqual(
            {job.title: (job.tests, job.alone) for job in jobs if job.tests},
            {
                "node/clients": ((tests[0],), False),
                "node/clients:timed": ((tests[1],), True),
                "firehose/clients": ((tests[2],), False),
                "go/clients": ((tests[3],), False),
                "sdks/clients:timed": ((tests[4],), True),
            },
        )

    def test_a_name_without_a_test_is_noticed(self):
        self.assertEqual(plan.names_without_a_test("kcl", ["renamed"]), ["kcl_3_5_moves_"])

    def test_each_test_of_a_long_program_is_a_job(self):
        jobs = plan.divide(replace(PROGRAM, suite="node"), ["new::a", "new::b", "many_shards::a", "ageing::a_year_a"])
        self.assertEqual(
            {job.title: (job.arguments[1:], job.alone) for job in jobs},
            {
                "node/system: new::a": (("--exact", "new::a"), False),
                "node/system: new::b": (("--exact", "new::b"), False),
                "node/system: many_shards::a": (("--exact", "many_shards::a"), True),
                "ageing/system: ageing::a_year_a": (("--exact", "ageing::a_year_a"), False),
            },
        )

    def test_a_new_machine_starts_the_usually_longest_job_first(self):
        jobs = [Job(name, ()) for name in ("access:lib", "commands", "system", "crash")]
        self.assertEqual([job.name for job in plan.schedule(jobs, {})], ["crash", "system", "commands", "access:lib"])

    def test_recorded_costs_decide_the_order_and_the_shares_but_a_build_stays_first(self):
        jobs = [Job("busy", (), suite="node"), Job("build", (), alone=True), Job("waits", (), suite="node")]
        costs = {"node/busy": Cost(2, 3), "build": Cost(1, 0), "node/waits": Cost(9, 0)}
        self.assertEqual(
            [(job.name, job.cores) for job in plan.schedule(jobs, costs)],
            [("build", plan.SUITE_CORES_MIN), ("waits", plan.CORES_MIN), ("busy", 1.5)],
        )

    def test_the_gate_has_these_stages_and_sql_comes_last(self):
        stages = [[suite.name for suite in stage] for stage in plan.stages(list(main.BY_NAME.values()))]
        self.assertEqual(stages[:5], [["log"], ["short-seeds"], ["replicas"], ["node"], ["simulation"]])
        self.assertEqual((len(GATE), stages[-1]), (5, ["sql"]))
        self.assertCountEqual([name for stage in stages for name in stage], main.BY_NAME)
        self.assertEqual({job.repeat for suite in GATE for job in suite.commands}, {Repeat.NEVER})


class Admission(unittest.TestCase):
    def may_start(self, job, running, has_room=True):
        with mock.patch.object(pool, "CORES", 2):
            return pool.may_start(job, running, 8, mock.Mock(has_room=lambda: has_room))

    def test_jobs_start_until_their_shares_fill_the_machine(self):
        light = Job("light", (), cores=0.4)
        self.assertEqual([self.may_start(light, [light] * count) for count in (3, 4)], [True, False])
        idle = Job("idle", (), cores=0)
        self.assertEqual([self.may_start(idle, [idle] * count) for count in (7, 8)], [True, False])

    def test_a_busy_machine_runs_two_jobs_whatever_their_shares(self):
        for job in (Job("light", (), cores=0.1), Job("heavy", (), cores=2)):
            admitted = [self.may_start(job, [job] * count, has_room=False) for count in (1, 2)]
            self.assertEqual(admitted, [True, False])

    def test_nothing_runs_beside_a_job_that_runs_alone(self):
        alone = replace(PROGRAM, alone=True)
        self.assertFalse(self.may_start(alone, [PROGRAM]) or self.may_start(PROGRAM, [alone]))

    def test_a_fresh_measurement_with_idle_time_admits_one_job(self):
        for seconds, busy_ticks, expected in [(0.5, 50, True), (0.5, 99, False), (0.1, 0, False), (60, 0, False)]:
            with mock.patch.object(pool, "cpu_ticks", side_effect=[(0, 0), (busy_ticks, 100)]):
                with mock.patch.object(time, "monotonic", return_value=0):
                    load = pool.Load()
                with mock.patch.object(time, "monotonic", return_value=seconds):
                    self.assertEqual((load.has_room(), load.has_room()), (expected, False))


class FlakyList(unittest.TestCase):
    def test_each_entry_names_one_test(self):
        with mock.patch.object(report, "FLAKY_LIST", ROOT / report.FLAKY_LIST):
            invalid = [entry for entry in main.known_flaky() if not names_one_test(entry)]
        self.assertEqual(invalid, [], f"each line of {report.FLAKY_LIST} must be `JOB: TEST`, without a wildcard")

    def test_a_wildcard_or_a_whole_job_is_no_entry(self):
        entries = ["node/system: a::b", "kafka: a.py::test_b", "kubernetes: *", "node/system: a::*", "kubernetes"]
        self.assertEqual(list(filter(names_one_test, entries)), entries[:2])

    def test_a_test_has_the_same_entry_whether_it_failed_or_crashed(self):
        [job] = plan.divide(replace(PROGRAM, suite="node"), ["a::one"])
        for output in (TWO_FAILED.replace("    b::two\n", ""), "stack overflow"):
            self.assertEqual(flaky_tests(Outcome(job, 101, output), Outcome(job, 0, "")), ["node/system: a::one"])


class Skips(unittest.TestCase):
    def test_the_skips_of_each_harness_are_found(self):
        for output, expected in [
            ("2 passed, 6 skipped, 1 warning in 3.21s", ["6 skipped"]),
            ("=== 6 skipped in 73.21s (0:01:13) ===", ["6 skipped"]),
            ("SKIPPED [6] a.py:5: no program\n6 skipped in 3.21s", ["[6] a.py:5: no program"]),
            ("test a ... ignored\ntest b ... ignored, prints a figure", ["a ... ignored"]),
            ("\N{INFORMATION SOURCE} skipped 2", ["skipped 2"]),
            ("not tested: disks: needs root", ["disks: needs root"]),
            ("# skipped 0\n3 skipped records\n2 passed, 6 deselected in 1.00s", []),
        ]:
            self.assertEqual(skips(Outcome(PROGRAM, 0, output)), [f"system: {text}" for text in expected])


class ThisWorkspace(unittest.TestCase):
    def setUp(self):
        self.workspace = cargo.workspace()

    def test_every_program_has_a_distinct_name_and_a_suite(self):
        in_suites = {one.name for suite in main.BY_NAME.values() for one in plan.programs_of(suite, self.workspace)}
        self.assertCountEqual(in_suites, [program.name for program in self.workspace.programs])
        self.assertLessEqual({*plan.named_tests(), *READ_NO_SOURCES, *RESULTS, *plan.USUAL_COSTS}, in_suites)

    def test_every_folder_and_package_of_a_suite_exists(self):
        for suite in main.BY_NAME.values():
            self.assertLessEqual(set(suite.packages), set(self.workspace.packages))
            for job in suite.commands:
                self.assertTrue(not job.python_folder or (ROOT / job.python_folder / "run").exists(), job.name)

    def test_the_log_is_tested_without_the_server(self):
        self.assertNotIn("thalweg-server", self.workspace.closure(self.workspace.log_packages))
        self.assertNotIn("doc", [program.kind for program in plan.programs_of(LOG, self.workspace)])
        self.assertFalse(self.workspace.needs_node(plan.programs_of(LOG, self.workspace)))

    def test_a_suite_builds_only_its_programs(self):
        clients = ["-p", "thalweg-client-tests", "--test", "clients"]
        of_go = plan.programs_of(main.BY_NAME["go"], self.workspace)
        self.assertEqual(self.workspace.selections(of_go), [clients])
        self.assertTrue(self.workspace.needs_node(of_go))
        whole, single = self.workspace.selections(plan.programs_of(NODE, self.workspace))
        self.assertEqual(single, clients)
        self.assertFalse({"thalweg-wal", "thalweg-sql", "thalweg-chart-tests", "thalweg-client-tests"} & set(whole))

    def jobs_of(self, suite, **options):
        self.build = mock.Mock(side_effect=lambda programs: [replace(PROGRAM, name=one.name) for one in programs])
        with (
            mock.patch.multiple(
                cargo,
                build=self.build,
                build_package=lambda package: [f"/debug/{package}"],
                target_folder=lambda: Path("/"),
                tests_of=lambda job: ["new::a", "other::a", *filter(None, plan.named_tests()[job.name])],
            ),
            mock.patch.dict(os.environ, THALWEG_BIN=""),
        ):
            return main.build_jobs([main.BY_NAME[suite]], main.Options(**options))

    def test_a_selected_job_builds_and_runs_nothing_else(self):
        jobs = self.jobs_of("node", only=("system::new", "clients"))
        self.assertCountEqual([program.name for program in self.build.call_args.args[0]], ["clients", "system"])
        self.assertCountEqual(
            [job.title for job in jobs], ["node/system: new::a", "node/clients", "node/clients:timed"]
        )
        self.assertEqual({job.seconds_max for job in jobs}, {600})

    def test_a_job_has_the_node_of_its_suite_among_its_programs(self):
        for suite, options, node, programs in [
            ("go", {}, None, ["/debug/thalweg"]),
            ("go", {"optimised": True}, "/simulation/thalweg", []),
            ("go", {"optimised": True, "node": "/given"}, "/given", []),
            ("kafka", {"optimised": True}, "/simulation/thalweg", ["/debug/thalweg-checker"]),
            ("progress", {}, "/simulation/thalweg", ["/debug/thalweg-chaos"]),
            ("replicas", {"optimised": True}, None, ["/debug/thalweg"]),
            ("ageing", {"optimised": True}, None, ["/debug/thalweg"]),
            ("simulation", {}, None, ["/simulation/thalweg-simulate"]),
        ]:
            job = self.jobs_of(suite, **options)[0]
            self.assertEqual(job.environment.get("THALWEG_BIN"), node)
            self.assertCountEqual(job.programs, [*programs, *filter(None, [node])])


class WithFiles(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.addCleanup(os.chdir, Path.cwd())
        os.chdir(ROOT)
        # A shell starts a background command with SIGINT ignored, and jobs would inherit that.
        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        self.runs = self.folder / "runs"
        self.fails_once = f"test -e {self.folder}/mark || ! touch {self.folder}/mark"

    def run_suites(self, jobs, optimised_build="true", **options):
        def build_jobs(stage, _):
            print("building", stage[0].name)
            return [job for job in jobs if main.BY_NAME[job.suite] in stage]

        if not options.get("resume"):
            Memory(self.folder).begin_test_all("1")
        with mock.patch.object(inputs, "checkout_files", return_value=[str(self.folder / "script")]):
            run = main.Run(self.folder, main.Options(**options))
        said = io.StringIO()
        suites = main.named(job.suite for job in jobs)
        build = shell("build", optimised_build)
        patched = mock.patch.multiple(main, build_jobs=build_jobs, install=lambda _: None, OPTIMISED_BUILD=build)
        with patched, mock.patch.dict(os.environ, CARGO_TARGET_DIR=str(self.folder)), contextlib.redirect_stdout(said):
            passed = run.test(suites)
        return passed, said.getvalue(), run

    def resume(self, *jobs):
        return self.run_suites(jobs, is_test_all=True, resume=True)

    def counted(self, then="true", **more):
        return shell("counted", f"echo >> {self.runs}; {then}", **{"suite": "go", **more})

    def run_count(self):
        return len(self.runs.read_text())


class Runs(WithFiles):
    def test_a_damaged_memory_counts_as_empty(self):
        (self.folder / "test-all.json").write_text('{"seed": "1", "res')
        self.assertEqual((Memory(self.folder).seed(), Memory(self.folder).results()), (None, {}))

    def test_the_cost_of_a_job_is_recorded(self):
        _, said, run = self.run_suites([shell("waits", "sleep 0.2", suite="go")])
        cost = run.memory.costs()["go/waits"]
        self.assertLess(cost.cpu_seconds, 0.2)
        self.assertGreaterEqual(cost.seconds, 0.2)
        self.assertRegex(said, r"The slowest:\n.* s of CPU  go/waits")

    def test_every_repetition_is_named(self):
        jobs = [shell("flaky", self.fails_once, suite="go"), shell("inner", "echo repeated: a: busy", suite="java")]
        passed, said, _ = self.run_suites(jobs)
        self.assertTrue(passed)
        self.assertIn("  go/flaky: exit code 1\n  java/inner: a: busy\n", said)
        self.assertIn("commit it:\n  java/inner: a\n\n", said)
        self.assertIn("kept logs:\n  go/flaky\n", said)

    def test_the_log_reports_its_result_before_the_node_is_built(self):
        passed, said, _ = self.run_suites([shell("a", "true", suite="node"), shell("a", "false", suite="log")])
        self.assertFalse(passed)
        self.assertRegex(said, r"(?s)<== log: FAILED, built in \d+ s, ran in \d+ s.*building node.*<== node: ok")

    def test_selected_jobs_must_exist(self):
        for only, expected in [(("a",), True), (("a", "misspelt"), False)]:
            passed, _, _ = self.run_suites([shell("a", "true", suite="go")], only=only)
            self.assertEqual(passed, expected)

    def test_the_optimised_build_is_made_only_for_a_suite_that_needs_it(self):
        for suite, options, is_needed in [
            ("go", {}, False),
            ("go", {"optimised": True}, True),
            ("node", {"optimised": True}, False),
            ("progress", {}, True),
            ("progress", {"node": "/given"}, False),
            ("simulation", {"node": "/given"}, True),
        ]:
            _, said, _ = self.run_suites([shell("a", "true", suite=suite)], **options)
            self.assertEqual("optimised build" in said, is_needed, suite)

    def test_tools_of_conda_forge_are_demanded_and_installed_once(self):
        tools, machine = self.folder / "conda", {"PATH": str(self.folder)}
        self.assertRaisesRegex(FileNotFoundError, "Install micromamba", conda.terraform, tools, machine)
        micromamba = self.folder / "micromamba"
        micromamba.write_text(f"#!/bin/sh\nmkdir {tools}/terraform")
        micromamba.chmod(0o755)
        found = {"PATH": f"{self.folder}:{tools}/terraform/bin", "TERRAFORM_PROVIDERS": f"{tools}/terraform/plugins"}
        self.assertEqual(conda.terraform(tools, machine), found)
        micromamba.unlink()
        self.assertEqual(conda.terraform(tools, machine), found)


class Gate(WithFiles):
    def test_only_the_last_stage_is_left_out_however_late_it_is(self):
        jobs = [self.counted(suite=suite.name) for suite in GATE]
        passed, said, _ = self.run_suites(jobs, gate_began=time.time() - 100 * 60)
        self.assertEqual((passed, self.run_count()), (True, 4))
        self.assertRegex(said, r"(?s)<== node: ok.*<== simulation: NOT FINISHED.*This gate is cold")

    def test_a_warm_gate_that_stops_its_last_stage_fails(self):
        for build, seeds in [("sleep 600", "true"), ("true", "sleep 600")]:
            with mock.patch.object(main, "GATE_MINUTES", 0.01):
                passed, said, _ = self.run_suites(
                    [shell("a", seeds, suite="simulation")], build, gate_began=time.time()
                )
            self.assertFalse(passed)
            self.assertIn("only a cold gate", said)

    def test_a_failed_stage_ends_the_gate(self):
        jobs = [shell("a", "false", suite="replicas"), shell("a", "true", suite="node")]
        passed, said, _ = self.run_suites(jobs, gate_began=time.time())
        self.assertEqual((passed, "building node" in said), (False, False))

    def test_a_failed_optimised_build_ends_the_gate(self):
        with self.assertRaises(subprocess.CalledProcessError):
            self.run_suites([shell("a", "true", suite="simulation")], "false", gate_began=time.time())


class Resumption(WithFiles):
    def test_an_interrupted_run_keeps_its_results(self):
        with self.assertRaises(FileNotFoundError):
            self.run_suites([self.counted(), Job("check", ("/missing",), suite="java")], is_test_all=True, at_once=1)
        passed, said, _ = self.resume(self.counted(), shell("check", "true", suite="java"))
        self.assertEqual((passed, self.run_count(), "1 jobs were not run again" in said), (True, 1, True))

    def test_other_runs_reuse_nothing(self):
        for options in ({"is_test_all": True}, {"is_test_all": True}, {"resume": True}):
            self.run_suites([self.counted()], **options)
        self.assertEqual(self.run_count(), 3)

    def test_a_job_runs_again_after_a_change_of_its_program_a_script_or_the_seed(self):
        job = self.counted(programs=(str(self.folder / "node"),))
        changes = [
            lambda: None,
            lambda: (self.folder / "node").write_text("1"),
            lambda: (self.folder / "node").write_text("22"),
            lambda: (self.folder / "script").write_text("1"),
            lambda: os.environ.update(PROPTEST_RNG_SEED="another"),
        ]
        with mock.patch.dict(os.environ):
            for count, change in enumerate(changes, 1):
                change()
                self.resume(job)
                self.resume(job)
                self.assertEqual(self.run_count(), count)

    def test_a_job_whose_input_changes_while_it_runs_has_no_result(self):
        passed, said, run = self.resume(self.counted(f"touch {self.folder}/script"))
        self.assertEqual((passed, run.memory.results()), (False, {}))
        self.assertIn("has changed while these jobs ran", said)

    def test_a_retry_fails_the_run_and_a_resumed_run_does_not_forget_it(self):
        job = shell("flaky", self.fails_once, suite="go")
        self.assertFalse(self.resume(job)[0])
        for _ in range(2):
            passed, said, _ = self.resume(job)
            self.assertTrue(passed)
            self.assertIn("had failed with the same inputs:\n  go/flaky\n", said)

    def test_a_skip_or_a_retry_within_a_test_is_never_reused(self):
        for line in ("2 passed, 6 skipped in 1.00s", "repeated: a: busy"):
            job = self.counted(f"echo {line}")
            self.assertEqual(
                [self.resume(job)[0], self.resume(job)[0], self.run_suites([job])[0]], [False, False, True]
            )

    def test_a_resumed_run_continues_with_its_seed_unless_the_environment_names_another(self):
        memory = Memory(self.folder)
        with mock.patch.dict(os.environ, PROPTEST_RNG_SEED=""):
            first = main.seed_of_test_all(memory, resume=True)
            self.resume(self.counted())
            self.assertEqual((main.seed_of_test_all(memory, resume=True), len(memory.results())), (first, 1))
            self.assertNotEqual(main.seed_of_test_all(memory, resume=False), first)
            self.assertEqual(memory.results(), {})
        with mock.patch.dict(os.environ, PROPTEST_RNG_SEED="7"):
            self.assertEqual(main.seed_of_test_all(memory, resume=True), "7")

    def test_a_file_is_an_input_unless_a_rule_excludes_it(self):
        read = ["Makefile", "docs/using/tests.md", "new/file", "tests/kafka/test_a.py", "tests/support/ports.py"]
        read += ["chaos/simulation/recorded/1.json"]
        unread = ["crates/log/wal/src/lib.rs", "docs/internals/testing.md", "tests/sql/shop.py", "tests/kafka/a.rs"]
        unread += ["packaging/image", "chaos/simulation/recorded/open/1.json"]
        self.assertTrue(inputs.may_read("packaging/image", False, "tests/kubernetes"))
        for reads_sources, expected in [(False, read), (True, read + unread)]:
            self.assertEqual(
                [one for one in read + unread if inputs.may_read(one, reads_sources, "tests/kafka")], expected
            )

    def test_the_last_line_claims_no_more_than_was_tested(self):
        self.assertEqual(report.test_all_passed("abc", "", is_flaky=False), "`make test-all` has passed on commit abc.")
        self.assertRegex(
            report.test_all_passed(None, "/given", is_flaky=True), "differs from its commit.*/given.*FLAKY"
        )


class Evidence(WithFiles):
    def test_the_data_of_a_first_failure_outlasts_its_retry_and_the_next_run(self):
        script = f"mkdir $TMPDIR/node; echo $KEEP_TEST_DATA > $TMPDIR/node/data; echo why; {self.fails_once}"
        for _ in range(2):
            _, _, run = self.run_suites([shell("a", script, suite="go")])
        [kept] = (self.folder / "failures").iterdir()
        self.assertEqual([(kept / name).read_text() for name in ("output.log", "tmp/node/data")], ["why\n", "1\n"])
        self.assertFalse(run.first[0].scratch.exists())

    def test_logs_are_kept_before_data_and_zeros_cost_nothing(self):
        results = self.folder / "out"
        results.mkdir()
        contents = {"data": b"d" * 60, "node.log": b"l" * 60, "segment": bytes(10**6), "stale": b"s"}
        for name, content in contents.items():
            (results / name).write_bytes(content)
        os.utime(results / "stale", (0, 0))
        with mock.patch.object(evidence, "FAILURE_BYTES_MAX", 100):
            kept = evidence.keep(Outcome(replace(PROGRAM, results="out"), 1, ""), self.folder, self.folder / "failures")
        copies = {file.name: file.read_bytes() for file in (kept / "results").iterdir()}
        self.assertEqual(copies, {name: contents[name] for name in ("node.log", "segment")})
        self.assertIn("out/data: ", (kept / "left-out.txt").read_text())

    def test_the_oldest_failures_make_room(self):
        for name in ("1-old", "2-newer"):
            (self.folder / name).mkdir()
        with mock.patch.object(evidence, "FAILURES_MAX", 2):
            kept = evidence.keep(Outcome(PROGRAM, 1, ""), self.folder, self.folder)
        self.assertCountEqual(self.folder.iterdir(), [self.folder / "2-newer", kept])


class Processes(WithFiles):
    def eventually(self, condition):
        deadline = time.monotonic() + 120
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)

    def test_jobs_have_their_own_temporary_folders_and_share_the_locks_of_ports(self):
        script = "echo $TMPDIR; realpath $TMPDIR/thalweg-ports"
        first, second = (one.output.split() for one in pool.run([shell("a", script), shell("b", script)], self.folder))
        self.assertNotEqual(first[0], second[0])
        self.assertEqual({first[1], second[1]}, {str(Path(tempfile.gettempdir(), "thalweg-ports").resolve())})

    def test_the_deadline_reports_waiting_jobs_without_starting_them(self):
        jobs = [shell(name, "sleep 600", alone=True) for name in "abc"]
        outcomes = list(pool.run(jobs, self.folder, deadline=time.time() + 0.3))
        self.assertEqual([outcome.interruption for outcome in outcomes], [Interruption.DEADLINE] * 3)
        self.assertFalse((self.folder / "b.log").exists())

    def test_the_disks_are_flushed_before_a_job_that_runs_alone(self):
        mark = self.folder / "flushed"
        jobs = [shell("shared", f"test ! -e {mark}"), shell("timed", f"test -e {mark}", alone=True)]
        with mock.patch.object(os, "sync", mark.touch):
            self.assertEqual([outcome.passed for outcome in pool.run(jobs, self.folder)], [True, True])

    def test_a_job_that_hangs_is_killed(self):
        with mock.patch.object(pool, "CLEANUP_SECONDS", 0):
            [outcome] = pool.run([shell("hangs", "sleep 600", seconds_max=0)], self.folder)
        self.assertEqual((outcome.failed, outcome.interruption), (True, Interruption.HANG))

    def test_a_killed_runner_leaves_no_job_and_no_temporary_file(self):
        mark = self.folder / "mark"
        script = f"trap 'rm {mark}; exit' INT; sleep 0.5; echo $TMPDIR > {mark}; while sleep 0.1; do :; done"
        program = f"import pathlib, pool; list(pool.run([pool.Job('a', ('sh', '-c', {script!r}))], pathlib.Path()))"
        environment = {**os.environ, "PYTHONPATH": str(ROOT / ".ci/runner")}
        with subprocess.Popen((sys.executable, "-B", "-c", program), cwd=self.folder, env=environment) as runner:
            try:
                self.eventually(lambda: mark.exists() and mark.read_text())
                scratch = Path(mark.read_text().strip())
            finally:
                runner.send_signal(signal.SIGKILL)
        self.eventually(lambda: not mark.exists() and not scratch.parent.exists())
