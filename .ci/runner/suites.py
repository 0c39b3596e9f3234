"""The suites, and what each one is about.

Holds: a test is in `make test` unless another suite names it here, so that a new test cannot be forgotten.
"""

import math
import re
from dataclasses import dataclass, field, replace
from pathlib import Path

from jobs import Job, Repeat


@dataclass(frozen=True)
class Suite:
    """Tests that run together."""

    name: str
    about: str
    # Files and folders. A change in one of them makes the suite due. Without any, it is never due.
    subject: tuple[str, ...]
    # Packages that belong to the subject, with all members of the workspace that they depend on.
    subject_packages: tuple[str, ...] = ()
    # What `.ci/setup` installs before the suite starts.
    tools: tuple[str, ...] = ()
    # Test programs, each with the beginnings of the names of the tests that belong to the suite.
    tests: dict[str, tuple[str, ...]] = field(default_factory=dict)
    commands: tuple[Job, ...] = ()
    # The gate starts the suite only in its first minutes: fewer for a suite that has a long build of its own.
    start_within_minutes: float = 60
    # The gate must end within 90 minutes, so it stops the suite at this minute.
    stop_at_minutes: float = 78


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
        "small_memory::jobs::",
    ),
}
# Programs that are too long for one job. A test is in the first part that has the beginning of its name.
PARTS = {
    "system": {
        "backups": ("backup", "standby::", "tiering::"),
        "consumers": (
            "console::",
            "dead_letters::",
            "delivery",
            "functions::",
            "groups",
            "health::",
            "lease_tables::",
            "queues::",
            "schedules::",
            "table_",
            "tail_command::",
            "trigger",
        ),
        "log": EVERY_TEST,
    },
}

NATIVE_API = (
    "proto",
    "crates/base/proto",
    "crates/api/record-api",
    "crates/consumers/consumer-groups",
    "crates/consumers/queues",
)
AWS_API = ("crates/api/aws-protocol", "crates/api/aws-api", "crates/api/access")
VIDEO = ("crates/data/media", "crates/data/video")
CLIENT_TESTS = ("tests/clients/support", "tests/clients/clients.rs", "tests/support")
LANGUAGES = ("go", "java", "node")
DRILL_EPISODES = "rollback,returning-site,full-disk"
KUBERNETES_BEHAVIOURS = "upgrade apply kafka-names kill-all lose-volume"


def in_client_tests(*names: str) -> tuple[str, ...]:
    return (*CLIENT_TESTS, *(f"tests/clients/{name}" for name in names))


def library(language: str, tools: tuple[str, ...], *also: str) -> Suite:
    return Suite(
        language,
        f"the library in clients/{language}, with its linters and its page",
        subject=(f"clients/{language}", f"docs/clients/{language}.md", *NATIVE_API, *in_client_tests(*also)),
        tools=tools,
        tests={"clients": (f"the_{language}_library_",)},
    )


def make(target: str) -> Job:
    """A target that compiles or simulates. It takes every core, and fails the same way each time."""
    return Job(target, ("make", "--no-print-directory", target), alone=True, repeat=Repeat.NEVER)


def pytest(name: str, target: str = "") -> Job:
    """A target that passes ARGS to pytest. By default it is `test-NAME`."""
    return Job(name, ("make", "--no-print-directory", target or f"test-{name}"), repeat=Repeat.PYTEST)


def new_seed_jobs() -> tuple[Job, ...]:
    """One job per range that the Makefile declares, so that each range passes, fails and is resumed separately."""
    makefile = (Path(__file__).parents[2] / "Makefile").read_text()
    declared = re.search(r"^NEW_SEED_RANGES := (\d[\d ]*)$", makefile, re.MULTILINE)
    if declared is None:
        raise ValueError("the Makefile must list the ranges of seeds on one line: `NEW_SEED_RANGES := NUMBER...`")
    return tuple(
        replace(make(f"simulate-new-{start}"), name=start, alone=False, background=True)
        for start in declared[1].split()
    )


def tables(name: str, about: str, tools: tuple[str, ...], *own_crates: str) -> Suite:
    shared = ("data/egress", "data/formats", "data/mapping", "data/sink", "data/sql-filter")
    crates = ("consumers/delivery", "consumers/jobs", *shared, *own_crates)
    tests = ("tests/tables", "tests/support")
    return Suite(
        name,
        about,
        subject=(*AWS_API, *(f"crates/{crate}" for crate in crates), *tests),
        tools=tools,
        commands=(pytest(name),),
    )


LOG = Suite(
    "log",
    "the crates of the log, and the Rust client",
    subject=(),
    start_within_minutes=math.inf,
    stop_at_minutes=math.inf,
)
NODE = Suite(
    "node",
    "the other crates, clusters of real processes, and every API of the node",
    subject=(),
    # chaos/process makes networks, disks and clocks.
    tools=("chaos", "openssl"),
    start_within_minutes=math.inf,
    stop_at_minutes=84,
)
SIMULATION = Suite(
    "simulation",
    "whole clusters under faults: each seed that once failed, and fixed seeds of every range",
    subject=("Cargo.lock", "Cargo.toml", "proto"),
    subject_packages=("thalweg-simulation",),
    commands=(make("simulate-known"),),
)
# A new, slow machine has no time for the optimised build. This suite shares the build of `node`, so the gate can
# require it on every machine.
SHORT_SEEDS = replace(
    SIMULATION,
    name="short-seeds",
    about="the simulation in the debug build, with one short seed for each kind of workload",
    commands=(make("simulate-short"),),
    start_within_minutes=math.inf,
    stop_at_minutes=math.inf,
)
# It shares that build too. A lost record depends on timing, so a retry that passes must not excuse it.
REPLICAS = Suite(
    "replicas",
    "every replica of real nodes matches a ledger through trims, drains, reshards and kills",
    subject=("Cargo.lock", "Cargo.toml", "clients/python", "proto", "tests/replicas", "tests/support"),
    subject_packages=("thalweg",),
    tools=("python",),
    commands=(replace(make("test-replicas"), name="replicas"),),
    start_within_minutes=math.inf,
    stop_at_minutes=math.inf,
)
MAKE_TEST = (LOG, NODE)
# The suites that `make test` leaves out.
SUITES = (
    SHORT_SEEDS,
    REPLICAS,
    SIMULATION,
    Suite(
        "ageing",
        "three nodes through a year of expiry, daily scaling and short-lived producers",
        subject=("crates/log", "crates/base/catalog", "crates/base/memory", "tests/system/ageing.rs"),
        tests={"system": ("ageing::a_year_",)},
    ),
    library("go", ("go",)),
    library("java", ("java",)),
    library("python", (), "groups"),
    library("typescript", ("node",)),
    Suite(
        "conformance",
        "the five libraries in the same scenarios, with faults",
        subject=("clients", "crates/client", *NATIVE_API, *in_client_tests("conformance", "conformance.rs")),
        tools=LANGUAGES,
        tests={"conformance": EVERY_TEST},
    ),
    Suite(
        "sdks",
        "the AWS CLI and the SDKs for Go, Java, JavaScript and Rust; three of them while nodes fail",
        subject=(
            *AWS_API,
            *in_client_tests("cli", "go", "grpc", "java", "javascript", "python", "rust", "load"),
            "tests/clients/load.rs",
            "tests/clients/failover.rs",
            "tests/clients/retries.rs",
        ),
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
        subject=("docs/operating/proxies.md", *in_client_tests("proxies.rs")),
        tools=(*LANGUAGES, "haproxy", "jq", "nginx"),
        tests={"clients": ("proxies::",)},
    ),
    # It waits minutes for the timers of the KCL. It stands before `kcl`, which takes all other tests of the program.
    Suite(
        "kcl-move",
        "KCL 3.5 takes over the three tables of KCL 3.4",
        subject=(),
        tools=("java",),
        tests={"kcl": ("kcl_3_5_moves_",)},
    ),
    Suite(
        "kcl",
        "versions 1 to 3 of the Kinesis Client Library, with faults",
        subject=(
            *AWS_API,
            "crates/base/lease-tables",
            "crates/consumers/consumer-groups/src/kcl",
            *in_client_tests("kcl", "kcl.rs", "kcl_operating.rs"),
        ),
        tools=("java",),
        tests={"kcl": EVERY_TEST},
    ),
    Suite(
        "firehose",
        "delivery streams with five SDKs, Terraform's calls, DuckDB and pyarrow",
        subject=(
            *AWS_API,
            "crates/consumers/delivery",
            "crates/consumers/jobs",
            "crates/data/egress",
            "crates/data/formats",
            *in_client_tests("firehose", "firehose.rs", "azurite", "terraform", "cli", "go", "java", "javascript"),
        ),
        tools=(*LANGUAGES, "jq", "openssl"),
        tests={"clients": ("firehose::",)},
    ),
    Suite(
        "lambda",
        "the runtimes of Lambda for Python and Node.js, and Terraform's calls",
        subject=(
            *AWS_API,
            "crates/consumers/delivery",
            "crates/consumers/jobs",
            "crates/consumers/lambda",
            "crates/consumers/triggers",
            *in_client_tests("lambda", "lambda-node", "lambda.rs", "firehose", "firehose.rs", "terraform"),
        ),
        tools=("node", "cmake", "openssl"),
        tests={"clients": ("lambda::",)},
    ),
    Suite(
        "localstack",
        "tests that were written for LocalStack, with boto3 and Terraform, against the image's entry point",
        subject=(
            *AWS_API,
            "crates/app/definitions",
            "crates/app/server",
            "crates/thalweg",
            "docs/clients",
            "docs/coming-from/localstack.md",
            "docs/using/tests.md",
            "packaging",
            *in_client_tests("localstack", "localstack.rs"),
        ),
        tests={"clients": ("localstack::",)},
    ),
    tables(
        "postgres", "deliveries into PostgreSQL, with faults", ("openssl", "pgbouncer", "postgresql"), "data/postgres"
    ),
    tables("iceberg", "deliveries into Iceberg, with faults, read by pyiceberg and DuckDB", ("java",), "data/iceberg"),
    tables(
        "debezium",
        "a PostgreSQL table mirrored through Debezium and Kafka Connect while nodes are killed",
        ("java", "openssl", "postgresql"),
        "api/kafka",
        "data/postgres",
    ),
    Suite(
        "drill",
        "one seed of the drill: every feature at once through a rollback, a returning site and a full disk",
        subject=(
            "chaos/process",
            "chaos/sandbox",
            "crates/app",
            "crates/base/catalog",
            "crates/consumers",
            "crates/data",
            "crates/log",
            "crates/thalweg",
            "tests/tables/iceberg_catalog",
        ),
        tools=("chaos", "java", "kcat", "postgresql"),
        commands=(Job("drill", ("make", "--no-print-directory", "drill", f"ARGS=--episodes {DRILL_EPISODES}")),),
    ),
    Suite(
        "video",
        "video streams with AWS's clients, ffmpeg and GStreamer, with faults",
        subject=(*AWS_API, *VIDEO, "crates/app/cli", "crates/client", "tests/video", "tests/support"),
        tools=("ffmpeg", "gstreamer", "mkvmerge", "curl", "java"),
        commands=(pytest("video"),),
    ),
    Suite(
        "retries",
        "which attempts of an AWS SDK are stored, through reshards, limits and restarts",
        subject=(*AWS_API, "crates/client", "crates/log/shard", "tests/retries", "tests/support"),
        commands=(pytest("retries"),),
    ),
    # It runs alone, because it compares latencies.
    Suite(
        "teams",
        "one team floods or stalls each API of a small node while another team uses it",
        subject=(
            "crates/api",
            "crates/app/server",
            "crates/base/catalog",
            "crates/base/memory",
            "crates/base/quotas",
            "crates/client",
            "crates/consumers/consumer-groups",
            "crates/log/shard",
            "tests/support",
            "tests/teams",
        ),
        tools=("ffmpeg",),
        commands=(replace(pytest("teams"), alone=True),),
    ),
    Suite(
        "kafka",
        "seven clients of Kafka and its tools, with faults",
        subject=(
            "chaos/checker",
            "crates/api/access",
            "crates/api/kafka",
            "crates/app/compaction",
            "crates/base/catalog",
            "crates/base/types",
            "crates/client",
            "crates/log/shard",
            *NATIVE_API,
            "tests/kafka",
            "tests/support",
        ),
        tools=(*LANGUAGES, "kcat", "openssl"),
        commands=(pytest("kafka"),),
    ),
    Suite(
        "applications",
        "Spring Kafka, Kafka Streams, Quix, Connect with Debezium, MirrorMaker 2 and Flink, with their defaults",
        subject=(
            "crates/api/kafka",
            "crates/app/compaction",
            "crates/base/catalog",
            "crates/log/shard",
            "tests/kafka",
            "tests/support",
        ),
        tools=(*LANGUAGES, "kcat", "openssl", "postgresql"),
        commands=(pytest("applications", "test-kafka-applications"),),
    ),
    Suite(
        "roles",
        "boto3, the KCL and a Kafka client with tokens from kube-apiserver, across expiries, a rotation and an outage",
        subject=(
            *AWS_API,
            "crates/api/kafka",
            "crates/app/cli",
            "crates/app/server/src/access",
            "crates/client/src/transport",
            "tests/clients/kcl",
            "tests/kafka/build-java",
            "tests/oidc",
            "tests/support",
        ),
        tools=("java", "openssl"),
        commands=(pytest("roles"),),
    ),
    Suite(
        "encryption",
        "encryption at rest through every API, with key files and with moto as AWS KMS",
        subject=("crates", "tests/encryption", "tests/support"),
        commands=(pytest("encryption"),),
    ),
    Suite(
        "browser",
        "the console in Chromium",
        subject=("crates/api/access", "crates/api/console", *VIDEO, *in_client_tests("console", "console.rs")),
        tools=("node", "chromium", "curl", "ffmpeg"),
        tests={"clients": ("console::",)},
    ),
    Suite(
        "chart",
        "the Helm chart, its alerts, the image and the packages",
        subject=(
            "helm",
            "packaging",
            "tests/chart",
            "tests/support",
            # The packages quote these pages, and the alerts link to them.
            "README.md",
            "docs/clients",
            "docs/operating",
            "docs/operations.md",
            "docs/reference/metrics.md",
            "docs/reference/settings.md",
            "crates/app/server/src/config",
            "crates/app/server/src/metrics",
        ),
        tools=(*LANGUAGES, "promtool"),
        tests={"chart": EVERY_TEST},
    ),
    Suite(
        "compare",
        "the driver of `make compare`",
        subject=("tests/compare", "tests/support"),
        tests={"compare": EVERY_TEST},
    ),
    # It checks bounds of real time, so it needs a release build, runs alone, and ends before the new seeds begin.
    Suite(
        "progress",
        "every API keeps working while one node is half broken",
        subject=(),
        tools=("chaos", "kcat"),
        commands=(Job("progress", ("make", "--no-print-directory", "progress", "PROFILE=release"), alone=True),),
    ),
    Suite(
        "full-disks",
        "disks that records have filled recover with the commands that the errors name",
        subject=(),
        tools=("chaos",),
        commands=(Job("full-disks", ("make", "--no-print-directory", "full-disks", "PROFILE=release"), alone=True),),
    ),
    # A new seed may find a fault that has nothing to do with a change, so these stay out of the gate. Simulated time
    # does not depend on the load, so the seeds use the CPU while the following suites wait for their clusters.
    Suite(
        "new-seeds",
        "the simulation with seeds that are derived from the commit",
        subject=(),
        commands=new_seed_jobs(),
    ),
    # It runs alone, because the control plane and four kubelets leave little CPU time to other tests.
    Suite(
        "kubernetes",
        "the Helm chart on a real Kubernetes: installation, upgrade, crash and lost volume, under write load",
        subject=(),
        commands=(
            Job(
                "kubernetes",
                ("make", "--no-print-directory", "kubernetes", f"ARGS={KUBERNETES_BEHAVIOURS}"),
                alone=True,
            ),
        ),
    ),
    # A new machine builds every release for this.
    Suite(
        "upgrades",
        "a rolling upgrade from each release and back, and the other tests that run a released program",
        subject=(),
        tools=("java", "openssl", "postgresql"),
        commands=(
            make("releases"),
            Job("upgrades", ("tests/system/upgrades",)),
            pytest("old-backups"),
            pytest("old-positions"),
            pytest("old-replicas"),
        ),
    ),
    # Its build is the longest, so it comes last: a failure of the log or a node should not wait for it.
    Suite(
        "sql",
        "the program thalweg-sql, also beside DuckDB and with the clients of Postgres",
        subject=(
            "Cargo.lock",
            "crates/app/cli",
            "crates/app/sql",
            "crates/app/sql-cli",
            "crates/client",
            "crates/data",
            "docs/reference/sql-dialect.md",
            "tests/sql",
            "tests/support",
        ),
        tools=("jdbc", "postgresql", "psql"),
        commands=(make("check-sql"), pytest("sql")),
        start_within_minutes=40,
    ),
)
