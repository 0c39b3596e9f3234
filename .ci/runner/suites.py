"""The suites, and what each one is about.

Holds: a test is in `make test` unless another suite names it here, so that a new test cannot be forgotten.
"""

from dataclasses import dataclass, field, replace
from enum import Enum

from jobs import Job, Repeat


class Build(Enum):
    """The build of the node or the simulator that a suite runs."""

    DEBUG = "always the debug build"
    EITHER = "the optimised build in `make test-all` and with PROFILE=simulation, and otherwise the debug build"
    OPTIMISED = "always the optimised build"


@dataclass(frozen=True)
class Suite:
    """Tests that run together."""

    name: str
    about: str
    # What `.ci/setup` installs before the suite starts.
    tools: tuple[str, ...] = ()
    # Test programs, each with the beginnings of the names of the tests that belong to the suite.
    tests: dict[str, tuple[str, ...]] = field(default_factory=dict)
    commands: tuple[Job, ...] = ()
    build: Build = Build.EITHER
    # The packages whose debug programs the commands run. The runner builds them first, and hashes them.
    packages: tuple[str, ...] = ()
    # False promises that the suite neither reads nor compiles Rust code beyond its test programs and `packages`.
    # A resumed `make test-all` then keeps its results after a change that leaves those programs as they were.
    reads_sources: bool = True


EVERY_TEST = ("",)

# `make test` proves every API of the node with one real client, so these stay in it although a suite names them.
IN_MAKE_TEST = {
    "clients": ("firehose::boto3_delivers", "lambda::boto3_manages_mappings_and_invokes"),
}
# Tests whose result depends on real time, by the beginnings of their names. The runner gives each the whole machine,
# because a compiler or another cluster can starve their nodes for longer than the limits that they verify.
TIMED = {
    # A gateway fails a write after 8 s, and refuses a second subscription only within 5 s of the first.
    "clients": (
        "boto3_works_",
        "the_aws_cli_",
        "the_go_sdk_",
        "the_java_sdk_",
        "the_javascript_sdk_",
        "the_rust_sdk_",
        "firehose::boto3_delivers",
        "firehose::the_",
        "proxies::",
        # A camera and a live player must keep up with the clock.
        "console::video_plays_",
        # The manual promises this time.
        "localstack::a_reset_takes_less_than_a_second",
    ),
    "failover": EVERY_TEST,
    "kinesis": ("consistency::a_flood_of_wrong_names_",),
    # Dozens of scenarios share one cluster, and each write has 60 s.
    "conformance": EVERY_TEST,
    "system": (
        # A stopping node waits 3 s for its workers.
        "groups::no_record_comes_again_when_all_nodes_are_restarted",
        # These measure CPU time and latency.
        "many_shards::",
        "failover::killed_leaders_cost_",
        "small_memory::jobs::hanging_destinations_delay_",
        "table_load::",
    ),
}
# Each test of these long programs is a job, with its own process. Tests that share a cluster or a lock through a static
# must stay in one process, as those of `kinesis` and `clients` do.
ONE_JOB_PER_TEST = ("commands", "controller", "raft", "server", "shard", "system")
# The long programs of `make test` that make the promise of `Suite.reads_sources`.
READ_NO_SOURCES = ("controller", "crash", "kinesis", "raft", "shard", "smoke", "system")
# The programs that write the logs or data of their nodes below Cargo's target folder.
RESULTS = {"kinesis": "tmp/kinesis", "smoke": "tmp/chaos-smoke"}

LANGUAGES = ("go", "java", "node")
DRILL_EPISODES = "rollback,returning-site,full-disk"
KUBERNETES_BEHAVIOURS = "upgrade apply kafka-names kill-all lose-volume"


def library(language: str, tools: tuple[str, ...]) -> Suite:
    return Suite(
        language,
        f"the library in clients/{language}, with its linters and its page",
        tools=tools,
        tests={"clients": (f"the_{language}_library_",)},
        reads_sources=False,
    )


def make(target: str) -> Job:
    """A target that compiles or simulates. It takes every core, and fails the same way each time."""
    return Job(target, ("make", "--no-print-directory", target), alone=True, repeat=Repeat.NEVER)


def pytest(name: str, folder: str = "", target: str = "") -> Job:
    """A target that passes ARGS to pytest. By default it is `test-NAME`, and runs the tests in `tests/NAME`."""
    command = ("make", "--no-print-directory", target or f"test-{name}")
    return Job(name, command, repeat=Repeat.PYTEST, python_folder=f"tests/{folder or name}")


def chaos(target: str, *variables: str, alone: bool) -> Job:
    """A target that runs `thalweg-chaos`."""
    return Job(target, ("make", "--no-print-directory", target, *variables), alone=alone, results="debug/chaos-results")


def tables(name: str, about: str, tools: tuple[str, ...]) -> Suite:
    return Suite(name, about, tools=tools, commands=(pytest(name, "tables"),), reads_sources=False)


LOG = Suite("log", "the crates of the log, and the Rust client", build=Build.DEBUG)
NODE = Suite(
    "node",
    "the other crates, clusters of real processes, and every API of the node",
    # chaos/process makes networks, disks and clocks.
    tools=("chaos", "openssl"),
    build=Build.DEBUG,
)
SIMULATION = Suite(
    "simulation",
    "whole clusters under faults: each plan that once failed, and fixed seeds",
    commands=(make("simulate-known"),),
    build=Build.OPTIMISED,
    reads_sources=False,
)
# A new, slow machine has no time for the optimised build. This suite shares the build of `node`, so the gate can
# require it on every machine.
SHORT_SEEDS = Suite(
    "short-seeds",
    "the simulation in the debug build, with a few short seeds that use every feature",
    commands=(make("simulate-short"),),
    build=Build.DEBUG,
    packages=("thalweg-simulation",),
    reads_sources=False,
)
# It shares that build too. A lost record depends on timing, so a retry that passes must not excuse it.
REPLICAS = Suite(
    "replicas",
    "every replica of real nodes matches a ledger through trims, drains, reshards and kills",
    tools=("python",),
    commands=(replace(pytest("replicas"), alone=True, repeat=Repeat.NEVER),),
    build=Build.DEBUG,
    packages=("thalweg",),
    reads_sources=False,
)
# A new machine builds every release for this, unless THALWEG_RELEASES names a folder that has them.
UPGRADES = Suite(
    "upgrades",
    "a rolling upgrade from each release and back, and the other tests that run a released program",
    tools=("java", "openssl", "postgresql"),
    commands=(
        Job("upgrades", ("tests/system/upgrades",)),
        pytest("old-backups", "encryption"),
        pytest("old-positions", "tables"),
        pytest("old-replicas", "replicas"),
    ),
)
# Its build is the longest, so it is the last stage: no other failure should wait for it.
SQL = Suite(
    "sql",
    "the program thalweg-sql, also beside DuckDB and with the clients of Postgres",
    tools=("jdbc", "postgresql", "psql"),
    commands=(make("check-sql"), pytest("sql")),
    build=Build.DEBUG,
)
MAKE_TEST = (LOG, NODE)
# The stages of the gate, in their order.
GATE = (LOG, SHORT_SEEDS, REPLICAS, NODE, SIMULATION)
# The suites that `make test` leaves out.
SUITES = (
    SHORT_SEEDS,
    REPLICAS,
    SIMULATION,
    Suite("rustdoc", "the API documentation builds without a warning", commands=(make("docs"),), build=Build.DEBUG),
    Suite(
        "ageing",
        "three nodes through a year of expiry, daily scaling and short-lived producers",
        tests={"system": ("ageing::a_year_", "ageing::daily_scaling_")},
        # Only the node of the system tests has a clock that a test can set.
        build=Build.DEBUG,
        reads_sources=False,
    ),
    library("go", ("go",)),
    library("java", ("java",)),
    library("python", ()),
    library("typescript", ("node",)),
    Suite(
        "conformance",
        "the five libraries in the same scenarios, with faults",
        tools=LANGUAGES,
        tests={"conformance": EVERY_TEST},
        reads_sources=False,
    ),
    Suite(
        "old-libraries",
        "the last release's tests of the four libraries, unchanged, against the libraries of this checkout",
        tools=LANGUAGES,
        commands=(Job("old-libraries", ("make", "--no-print-directory", "test-old-libraries")),),
        reads_sources=False,
    ),
    Suite(
        "sdks",
        "the AWS CLI and the SDKs for Go, Java, JavaScript and Rust; three of them while nodes fail",
        tools=(*LANGUAGES, "jq"),
        tests={
            "clients": (
                "the_aws_cli_",
                "the_go_sdk_",
                "the_java_sdk_",
                "the_javascript_sdk_",
                "the_rust_sdk_",
                "a_grpc_client_",
            ),
            "load": EVERY_TEST,
            "failover": EVERY_TEST,
        },
    ),
    Suite(
        "proxies",
        "the manual's recipes for nginx and HAProxy, with the AWS CLI, four SDKs and the Python library",
        tools=(*LANGUAGES, "haproxy", "jq", "nginx"),
        tests={"clients": ("proxies::",)},
    ),
    # It waits minutes for the timers of the KCL. It stands before `kcl`, which takes all other tests of the program.
    Suite(
        "kcl-move",
        "KCL 3.5 takes over the three tables of KCL 3.4",
        tools=("java",),
        tests={"kcl": ("kcl_3_5_moves_",)},
        reads_sources=False,
    ),
    Suite(
        "kcl",
        "versions 1 to 3 of the Kinesis Client Library, with faults",
        tools=("java",),
        tests={"kcl": EVERY_TEST},
        reads_sources=False,
    ),
    Suite(
        "firehose",
        "delivery streams with five SDKs, Terraform's calls, DuckDB and pyarrow",
        tools=(*LANGUAGES, "jq", "openssl"),
        tests={"clients": ("firehose::",)},
    ),
    Suite(
        "lambda",
        "the runtimes of Lambda for Python and Node.js, and Terraform's calls",
        tools=("node", "cmake", "openssl"),
        tests={"clients": ("lambda::",)},
    ),
    Suite(
        "localstack",
        "tests that were written for LocalStack, with boto3 and Terraform, against the image's entry point",
        tests={"clients": ("localstack::",)},
    ),
    tables("postgres", "deliveries into PostgreSQL, with faults", ("openssl", "pgbouncer", "postgresql")),
    tables("iceberg", "deliveries into Iceberg, with faults, read by pyiceberg and DuckDB", ("java",)),
    tables(
        "debezium",
        "a PostgreSQL table mirrored through Debezium and Kafka Connect while nodes are killed",
        ("java", "openssl", "postgresql"),
    ),
    Suite(
        "drill",
        "one seed of the drill: every feature at once through a rollback, a returning site and a full disk",
        tools=("chaos", "java", "kcat", "postgresql"),
        commands=(chaos("drill", f"ARGS=--episodes {DRILL_EPISODES}", alone=False),),
        packages=("thalweg-chaos",),
        reads_sources=False,
    ),
    Suite(
        "recovery",
        "clusters of one to seven nodes lose drawn sets of them, and keep every record on a surviving disk",
        commands=(replace(pytest("recovery", "replicas"), repeat=Repeat.NEVER),),
        reads_sources=False,
    ),
    Suite(
        "video",
        "video streams with AWS's clients, ffmpeg and GStreamer, with faults",
        tools=("ffmpeg", "gstreamer", "mkvmerge", "curl", "java"),
        commands=(pytest("video"),),
        reads_sources=False,
    ),
    Suite(
        "retries",
        "which attempts of an AWS SDK are stored, through reshards, limits and restarts",
        commands=(pytest("retries"),),
        reads_sources=False,
    ),
    Suite(
        "import",
        "the guide for leaving Kinesis, with the KPL, the KCL and kinesalite, while copies are killed",
        tools=("java", "node"),
        commands=(pytest("import"),),
        reads_sources=False,
    ),
    # It runs alone, because it compares latencies.
    Suite(
        "teams",
        "one team floods or stalls each API of a small node while another team uses it",
        tools=("ffmpeg",),
        commands=(replace(pytest("teams"), alone=True),),
        reads_sources=False,
    ),
    Suite(
        "kafka",
        "seven clients of Kafka and its tools, with faults",
        tools=(*LANGUAGES, "kcat", "openssl"),
        commands=(pytest("kafka"),),
        packages=("thalweg-checker",),
        reads_sources=False,
    ),
    Suite(
        "applications",
        "Spring Kafka, Kafka Streams, Quix, Connect with Debezium, MirrorMaker 2 and Flink, with their defaults",
        tools=(*LANGUAGES, "kcat", "openssl", "postgresql"),
        commands=(pytest("applications", "kafka", "test-kafka-applications"),),
        reads_sources=False,
    ),
    Suite(
        "roles",
        "boto3, the KCL and a Kafka client with tokens from kube-apiserver, across expiries, a rotation and an outage",
        tools=("java", "openssl"),
        commands=(pytest("roles", "oidc"),),
        reads_sources=False,
    ),
    Suite(
        "encryption",
        "encryption at rest through every API, with key files and with moto as AWS KMS",
        commands=(pytest("encryption"),),
        reads_sources=False,
    ),
    Suite(
        "browser",
        "the console in Chromium",
        tools=("node", "chromium", "curl", "ffmpeg"),
        tests={"clients": ("console::",)},
    ),
    Suite(
        "chart",
        "the Helm chart, its alerts, the image and the packages",
        tools=(*LANGUAGES, "promtool"),
        tests={"chart": EVERY_TEST},
    ),
    Suite(
        "compare",
        "the driver of `make compare`",
        tests={"compare": EVERY_TEST},
        # It starts no node.
        build=Build.DEBUG,
    ),
    # It checks bounds of real time, so it needs the optimised build, and runs alone.
    Suite(
        "progress",
        "every API keeps working while one node is half broken",
        tools=("chaos", "kcat"),
        commands=(chaos("progress", alone=True),),
        build=Build.OPTIMISED,
        packages=("thalweg-chaos",),
        reads_sources=False,
    ),
    Suite(
        "full-disks",
        "disks that records have filled recover with the commands that the errors name",
        tools=("chaos",),
        commands=(chaos("full-disks", alone=True),),
        build=Build.OPTIMISED,
        packages=("thalweg-chaos",),
        reads_sources=False,
    ),
    # It runs alone, because the control plane and four kubelets leave little CPU time to other tests.
    Suite(
        "kubernetes",
        "the Helm chart on a real Kubernetes: installation, upgrade, crash and lost volume, under write load",
        commands=(
            Job(
                "kubernetes",
                ("make", "--no-print-directory", "kubernetes", f"ARGS={KUBERNETES_BEHAVIOURS}"),
                alone=True,
                python_folder="tests/kubernetes",
            ),
        ),
        reads_sources=False,
    ),
    UPGRADES,
    SQL,
)
