"""The rules of the runner, and its pool with real processes."""

import contextlib
import io
import os
import tempfile
import time
import unittest
from dataclasses import replace
from pathlib import Path
from unittest import mock

import cargo
import conda
import main
import plan
import pool
from jobs import Interruption, Job, Outcome, Repeat, failed_tests, passed_count, repetition, skips
from memory import Memory, subject_hash
from suites import LOG, NODE, SHORT_SEEDS, SIMULATION, Suite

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

    def test_the_system_tests_are_divided_by_subject(self):
        tests = {"log": "new::a", "backups": "backup_s3::a", "consumers": "groups::a", "timed": "many_shards::a"}
        jobs = plan.divide(PROGRAM, list(tests.values()))
        self.assertEqual({job.name: job.tests for job in jobs}, {f"system:{part}": (tests[part],) for part in tests})

    def test_due_are_the_changed_suites_and_the_one_that_has_waited_longest(self):
        suites = [*(Suite(name, "", ("x",)) for name in "abc"), Suite("never", "", ())]
        hashes = dict.fromkeys("abc", "same")
        self.assertEqual(list(plan.due(suites, hashes, {})), ["a", "b", "c"])
        passes = {"a": plan.Pass("other", 3), "b": plan.Pass("same", 2), "c": plan.Pass("same", 1)}
        self.assertEqual(
            plan.due(suites, hashes, passes), {"c": "it has waited longest", "a": "its subject has changed"}
        )

    def test_a_new_machine_starts_unit_tests_and_then_the_longest_program(self):
        jobs = [Job(name, ()) for name in ("plans", "crash", "system:log", "access:lib")]
        self.assertEqual(plan.in_order(jobs, {}), jobs[::-1])

    def test_a_build_stays_ahead_of_its_tests(self):
        jobs = [Job("short", ()), Job("build", (), alone=True), Job("long", ())]
        ordered = plan.in_order(jobs, {"short": 1, "build": 2, "long": 3})
        self.assertEqual([job.name for job in ordered], ["build", "long", "short"])

    def test_the_kafka_ranges_of_seeds_run_first_however_long_the_others_take(self):
        jobs = main.build_jobs(main.named(["new-seeds"]), ())
        ordered = plan.in_order(jobs, {"new-seeds/7000000": 2000, "new-seeds/4500000": 300})
        self.assertEqual(ordered, jobs)
        kafka_targets = ["simulate-new-4500000", "simulate-new-12000000", "simulate-new-13000000"]
        self.assertEqual([job.command[-1] for job in ordered[:3]], kafka_targets)
        self.assertEqual(len({job.title for job in jobs}), len(jobs))
        self.assertTrue(all(job.background and not job.alone for job in jobs))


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
        self.assertLessEqual(set(plan.named_tests()), in_suites)

    def test_every_subject_exists(self):
        names = {name for suite in main.BY_NAME.values() for name in main.subject_of(suite)}
        self.assertEqual([name for name in names if not (ROOT / name).exists()], [])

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

    def test_a_selected_job_builds_and_runs_nothing_else(self):
        build = mock.Mock(side_effect=lambda programs: [Job(program.name, ()) for program in programs])
        with mock.patch.multiple(cargo, build=build, tests_of=lambda job: plan.named_tests()[job.name]):
            jobs = main.build_jobs([NODE], ("system:log", "clients"))
        self.assertCountEqual([program.name for program in build.call_args.args[0]], ["clients", "system"])
        self.assertCountEqual([job.title for job in jobs], ["node/system:log", "node/clients", "node/clients:timed"])

    def test_the_subject_of_the_simulation_has_its_indirect_dependencies(self):
        for suite in (SHORT_SEEDS, SIMULATION):
            self.assertLess({"crates/app/tiering", "crates/log/wal", "proto"}, set(main.subject_of(suite)))
            self.assertNotIn("crates/app/sql", main.subject_of(suite))


class WithFiles(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.addCleanup(os.chdir, Path.cwd())
        os.chdir(ROOT)

    def run_suites(self, jobs, ci="", **options):
        def build_jobs(stage, _):
            print("building", stage[0].name)
            return [job for job in jobs if main.BY_NAME[job.suite] in stage]

        with mock.patch.object(main, "subject_hash", return_value="same"):
            run = main.Run(self.folder, main.Options(**options))
        said = io.StringIO()
        suites = [main.BY_NAME[name] for name in dict.fromkeys(job.suite for job in jobs)]
        patched = mock.patch.multiple(main, build_jobs=build_jobs, install=lambda _: None)
        with patched, mock.patch.dict(os.environ, CI=ci), contextlib.redirect_stdout(said):
            passed = run.test(suites)
        return passed, said.getvalue(), run

    def test_a_hash_follows_contents_and_names_and_a_missing_subject_is_an_error(self):
        hashes = set()
        (self.folder / "s").mkdir()
        for name, text in [("a", "1"), ("a", "2"), ("b", "")]:
            (self.folder / "s" / name).write_text(text)
            hashes.add(subject_hash(self.folder, ["s"]))
        self.assertEqual(len(hashes), 3)
        self.assertRaisesRegex(FileNotFoundError, "moved", subject_hash, self.folder, ["moved"])

    def test_a_damaged_memory_makes_all_suites_due(self):
        (self.folder / "passes.json").write_text('{"go": {"subj')
        self.assertEqual(Memory(self.folder).passes(), {})

    def test_every_repetition_is_named(self):
        second_time = shell("flaky", f"test -e {self.folder}/mark || ! touch {self.folder}/mark", suite="go")
        passed, said, _ = self.run_suites([second_time, shell("inner", "echo repeated: a: busy", suite="java")])
        self.assertTrue(passed)
        self.assertIn("  go/flaky: exit code 1\n  java/inner: a: busy\n", said)
        self.assertNotIn("No test was repeated", said)
        self.assertEqual({"  go/flaky: *", "  java/inner: a"}, set(said.split("commit it:\n")[1].splitlines()[:2]))

    def test_test_all_fails_on_every_retry_and_resumes_with_that_job(self):
        for script in (f"test -e {self.folder}/mark || ! touch {self.folder}/mark", "echo repeated: a: busy"):
            passed, _, run = self.run_suites([shell("flaky", script, suite="go")], is_test_all=True)
            self.assertEqual((passed, run.memory.progress(), run.memory.passes()), (False, {}, {}))

    def test_an_interrupted_run_keeps_its_results_and_can_be_resumed(self):
        runs = self.folder / "runs"
        counted = shell("check", f"echo >> {runs}", suite="go")
        with self.assertRaises(FileNotFoundError):
            self.run_suites([counted, Job("check", ("/missing",), suite="java")], is_test_all=True, at_once=1)
        self.assertEqual(list(Memory(self.folder).passes()), ["go"])
        jobs = [counted, shell("check", "true", suite="java")]
        for resume, count in [(True, 1), (False, 2)]:
            passed, said, _ = self.run_suites(jobs, is_test_all=True, resume=resume)
            self.assertEqual((passed, len(runs.read_text()), "not run again" in said), (True, count, resume))

    def test_the_gate_stops_a_suite_at_its_deadline_and_leaves_it_due(self):
        hurried = replace(main.BY_NAME["go"], stop_at_minutes=0.01)
        with mock.patch.dict(main.BY_NAME, go=hurried), mock.patch.object(pool, "CLEANUP_SECONDS", 0):
            passed, _, run = self.run_suites([Job("slow", ("sleep", "600"), suite="go")], gate_began=time.time())
        self.assertEqual((passed, run.out_of_time, run.memory.passes()), (True, {"go"}, {}))

    def test_a_failure_stands_if_no_time_is_left_for_its_retry(self):
        with mock.patch.object(main, "GATE_RETRIES_MINUTES", 0):
            passed, _, _ = self.run_suites([shell("check", "false", suite="go")], gate_began=time.time())
        self.assertFalse(passed)

    def test_a_suite_that_fails_or_lacks_a_tool_stays_due(self):
        self.run_suites([shell("check", "true", suite="go")])
        jobs = [
            shell("check", "false", suite="go"),
            shell("check", "echo not tested: java: no mvn", suite="java"),
            shell("check", "true", suite="python"),
        ]
        passed, said, run = self.run_suites(jobs)
        self.assertFalse(passed)
        self.assertIn("FAILED:\n  go/check: exit code 1\n", said)
        self.assertEqual(list(run.memory.passes()), ["python"])
        _, _, run = self.run_suites(jobs, ci="1")
        self.assertEqual(list(run.memory.passes()), ["java", "python"])

    def test_a_skip_is_always_reported_and_fails_test_all(self):
        jobs = [shell("check", "echo 2 passed, 6 skipped in 1.00s", suite="go")]
        for is_test_all in (False, True):
            passed, said, run = self.run_suites(jobs, ci="1", is_test_all=is_test_all)
            self.assertIn("Not tested:\n  go/check: 6 skipped", said)
            self.assertEqual((passed, run.memory.progress()), (not is_test_all, {}))

    def test_the_log_reports_its_result_before_the_node_is_built(self):
        passed, said, _ = self.run_suites([shell("a", "true", suite="node"), shell("a", "false", suite="log")])
        self.assertFalse(passed)
        self.assertRegex(said, r"(?s)<== log: FAILED, built in \d+ s, ran in \d+ s.*building node.*<== node: ok")

    def test_the_gate_tests_the_log_and_simulates_however_late_it_is(self):
        jobs = [shell("a", "true", suite=name) for name in ("go", "simulation", "node", "log")]
        late = time.time() - 85 * 60
        passed, _, _ = self.run_suites([*jobs, shell("a", "false", suite="short-seeds")], gate_began=late)
        self.assertFalse(passed)
        passed, said, run = self.run_suites([*jobs, shell("a", "true", suite="short-seeds")], gate_began=late)
        self.assertEqual((passed, run.finished), (True, {"log", "short-seeds"}))
        self.assertIn("node: NOT FINISHED", said)
        self.assertNotIn("building go", said)
        self.assertIn("simulation", run.due())

    def test_the_gate_compares_replicas_however_late_it_is_and_accepts_no_retry(self):
        jobs = [shell("a", "true", suite="node"), shell("a", "false", suite="replicas")]
        passed, said, _ = self.run_suites(jobs, gate_began=time.time() - 85 * 60)
        self.assertFalse(passed)
        self.assertIn("replicas: FAILED", said)
        self.assertEqual({job.repeat for job in main.BY_NAME["replicas"].commands}, {Repeat.NEVER})

    def test_selected_jobs_do_not_pass_their_suite_and_must_exist(self):
        for only, expected in [(("a",), True), (("a", "misspelt"), False)]:
            passed, _, run = self.run_suites([shell("a", "true", suite="go")], only=only)
            self.assertEqual((passed, run.memory.passes()), (expected, {}))

    def test_only_test_all_draws_a_seed_and_the_environment_overrides_it(self):
        with mock.patch.dict(os.environ, PROPTEST_RNG_SEED=""):
            self.assertEqual(main.property_seed(is_test_all=False), "1")
            self.assertNotEqual(main.property_seed(is_test_all=True), main.property_seed(is_test_all=True))
        with mock.patch.dict(os.environ, PROPTEST_RNG_SEED="7"):
            self.assertEqual(main.property_seed(is_test_all=True), "7")

    def test_the_gate_starts_no_suite_late(self):
        jobs = [shell("check", "true", suite="go"), shell("check", "false", suite="sql")]
        for minutes, left in [(61, ["go", "sql"]), (59, ["sql"])]:
            passed, _, run = self.run_suites(jobs, gate_began=time.time() - minutes * 60)
            self.assertTrue(passed)
            self.assertEqual(sorted(run.out_of_time), left)
            self.assertEqual("go" in run.memory.passes(), "go" not in left)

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

    def test_a_background_job_has_a_low_priority_and_delays_no_other_job(self):
        mark = self.folder / "mark"
        waits = shell("waits", f"until test -e {mark}; do sleep 0.01; done; nice", background=True)
        jobs = [waits, shell("alone", "true", alone=True), shell("last", f"touch {mark}")]
        with mock.patch.object(pool, "BACKGROUND_SECONDS_MAX", 60):
            outputs = {outcome.job.name: outcome.output for outcome in pool.run(jobs, self.folder, at_once=1)}
        self.assertEqual(outputs, {"waits": f"{pool.BACKGROUND_NICENESS}\n", "alone": "", "last": ""})

    def test_background_jobs_run_one_at_a_time_while_foreground_jobs_continue(self):
        def wait_for(mark):
            return f"until test -e {self.folder}/{mark}; do sleep 0.01; done"

        jobs = [
            shell("first", f"{wait_for('began')}; touch {self.folder}/first", background=True),
            shell("second", f"ls {self.folder}/first && touch {self.folder}/second", background=True),
            shell("foreground", f"touch {self.folder}/began; {wait_for('second')}", alone=True),
        ]
        running_at_most = 0
        wait_for_one = pool.wait_for_one

        def counting(running, deadline):
            nonlocal running_at_most
            running_at_most = max(running_at_most, sum(one.job.background for one in running))
            return wait_for_one(running, deadline)

        with mock.patch.multiple(pool, wait_for_one=counting, JOB_SECONDS_MAX=60, BACKGROUND_SECONDS_MAX=60):
            passed = {outcome.job.name: outcome.passed for outcome in pool.run(jobs, self.folder)}
        self.assertEqual(passed, {"first": True, "second": True, "foreground": True})
        self.assertEqual(running_at_most, 1)

    def test_a_failed_background_job_stops_no_other_and_is_the_only_one_resumed(self):
        runs = self.folder / "runs"
        jobs = [
            shell(name, f"echo {name} >> {runs}; {result}", suite="new-seeds", background=True, repeat=Repeat.NEVER)
            for name, result in [("a", "true"), ("b", "false"), ("c", "true")]
        ]
        for resume, ran in [(False, "abc"), (True, "abcb")]:
            passed, _, _ = self.run_suites(jobs, is_test_all=True, resume=resume)
            self.assertEqual((passed, runs.read_text().split()), (False, list(ran)))

    def test_the_deadline_reports_queued_background_jobs_without_starting_them(self):
        jobs = [shell(name, "sleep 60", background=True) for name in "abc"]
        with mock.patch.object(pool, "CLEANUP_SECONDS", 0):
            outcomes = list(pool.run(jobs, self.folder, deadline=time.time() + 0.3))
        self.assertEqual([outcome.interruption for outcome in outcomes], [Interruption.DEADLINE] * 3)
        self.assertFalse((self.folder / "b.log").exists())

    def test_a_job_that_hangs_is_killed(self):
        with mock.patch.multiple(pool, JOB_SECONDS_MAX=0, CLEANUP_SECONDS=0):
            [outcome] = pool.run([shell("hangs", "sleep 60")], self.folder)
        self.assertEqual((outcome.failed, outcome.interruption), (True, Interruption.HANG))
