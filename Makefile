# What one does here. `make` alone lists the targets.
#
# Everything goes through .ci/cargo, which installs what is missing (and says so), builds
# RocksDB once, and keeps the results outside the checkout.

THALWEG_CACHE ?= $(HOME)/.cache/thalweg
export CARGO_TARGET_DIR ?= $(THALWEG_CACHE)/target
CARGO := .ci/cargo
TESTS := .ci/tests $(if $(AT_ONCE),--at-once $(AT_ONCE))
# CI builds exactly what Cargo.lock says and reports every failure, not only the first.
LOCKED := $(if $(CI),--locked)
KEEP_GOING := $(if $(CI),--no-fail-fast)

# The dev profile starts soonest. For figures use PROFILE=release, as `make bench` does.
PROFILE ?= dev
BIN := $(CARGO_TARGET_DIR)/$(if $(filter dev,$(PROFILE)),debug,$(PROFILE))
ARGS ?=
# Only the command line sets this, because other build tools read a number of cores from $JOBS.
JOBS :=
unexport JOBS
OUT ?= dist
# DataFusion doubles the time of a build, so it is only in the second program, and that is built apart from the node: in
# one command with it, the node would get other features of its dependencies.
SQL_PACKAGES := -p thalweg-sql -p thalweg-sql-cli
WITHOUT_SQL := --workspace --exclude thalweg-sql --exclude thalweg-sql-cli
BUILD := $(CARGO) build $(LOCKED) $(if $(filter dev,$(PROFILE)),,--profile $(PROFILE))
# The optimised build for tests. Any other set of packages would get other features, and compile the dependencies again.
BUILD_SIMULATE := $(CARGO) build $(LOCKED) --profile simulation -p thalweg -p thalweg-simulation
IS_OPTIMISED := $(filter simulation,$(PROFILE))
# The suites build and test the program of PROFILE, unless THALWEG_BIN names one that is built already.
TESTED := $(or $(THALWEG_BIN),$(BIN)/thalweg)
BUILD_TESTED := $(if $(THALWEG_BIN),@true,$(if $(IS_OPTIMISED),$(BUILD_SIMULATE),$(BUILD) -p thalweg))

.DEFAULT_GOAL := help
.PHONY: help help-all dev test test-all test-sql check-sql unsteady soak simulate simulate-known build-optimised simulate-seed chaos \
	models planted crash dist crates kubernetes verify fmt-check links scripts layering planted-places clippy docs fix bench \
	compare install test-postgres test-iceberg test-debezium test-video test-import test-retries test-teams test-kafka test-kafka-applications test-roles drill \
	measure-compaction measure-rebuild test-encryption test-log simulate-short releases test-old-backups test-old-positions advisories \
	manual-sizes site progress full-disks test-replicas test-old-replicas test-recovery test-old-libraries

EVERYDAY := dev test-log test verify fix test-all bench install
# Prints `TARGET|DESCRIPTION` for each target that has a description.
DESCRIBED := sed -n 's/^\([a-z-]*\):.*\#\# \(.*\)/\1|\2/p' Makefile
AS_TABLE := awk -F'|' '{ printf "  make %-9s %s\n", $$1, $$2 }'

help:
	@echo "Thalweg: make TARGET [ARGS=...] [PROFILE=release]"
	@echo
	@for target in $(EVERYDAY); do $(DESCRIBED) | grep "^$$target|"; done | $(AS_TABLE)
	@echo
	@echo "Other targets, which \`make help-all\` describes:"
	@$(DESCRIBED) | cut -d '|' -f 1 | grep -vx $(addprefix -e ,$(EVERYDAY)) | xargs | fold -s -w 100 | sed 's/^/  /'
	@echo
	@echo "First time here: \`make dev\`, then docs/getting-started.md in a second terminal."
	@echo "To change the code, read docs/CONTRIBUTING.md. To test one crate: .ci/cargo test -p thalweg-wal"
	@echo "Missing system packages are installed with apt, unless you set THALWEG_NO_INSTALL=1."
	@echo "Builds are kept in $(CARGO_TARGET_DIR)"

help-all:
	@$(DESCRIBED) | $(AS_TABLE)

dev: ## build and start a three-node cluster in one process (ARGS="--nodes 1"; SQL=1 with `thalweg sql`)
	@[ -d $(BIN) ] || echo 'The first build takes ten minutes or more on two cores: RocksDB, then some 300 crates.'
	$(BUILD) -p thalweg $(if $(filter dev,$(PROFILE)),--no-default-features)
	$(if $(filter-out 0,$(SQL)),$(BUILD) $(SQL_PACKAGES))
	@echo 'In a second terminal: export PATH="$(BIN):$$PATH"'
	@exec $(BIN)/thalweg dev $(ARGS)

test-log: ## test the crates of the log and the Rust client, without building the node (JOBS="raft shard:lib")
	@$(TESTS) test --suites log $(if $(JOBS),--jobs $(JOBS))

test: ## test the log, then every API of the node (SUITES="go sql" or JOBS=system::backup select; ARGS go to `cargo test`)
ifeq ($(ARGS),)
	@$(TESTS) test $(if $(IS_OPTIMISED),--optimised) $(if $(SUITES),--suites $(SUITES)) $(if $(JOBS),--jobs $(JOBS))
else ifneq ($(SUITES)$(JOBS),)
	$(error ARGS cannot be combined with SUITES or JOBS; for one test, use `.ci/cargo test -p PACKAGE NAME`)
else
	$(CARGO) test $(LOCKED) $(KEEP_GOING) $(if $(filter -p --package,$(ARGS)),,$(WITHOUT_SQL)) $(ARGS)
endif

test-all: ## run `make test` and every suite; a skip or a retry is a failure (RESUME=1 SUITES="kafka sql")
	@$(TESTS) all $(if $(filter-out 0,$(RESUME)),--resume) $(if $(SUITES),--suites $(SUITES))

# The test runner calls this.
build-optimised:
	$(BUILD_SIMULATE)

test-sql: ## test the command `thalweg sql`, also beside DuckDB and with the clients of Postgres (ARGS="-k schedule")
	$(CARGO) build $(LOCKED) -p thalweg
	$(CARGO) build $(LOCKED) $(SQL_PACKAGES)
	tests/sql/run $(CARGO_TARGET_DIR)/debug/thalweg $(ARGS)

test-postgres: ## test deliveries into a real PostgreSQL, also with faults (ARGS=test_postgres_keys.py)
	$(BUILD_TESTED)
	tests/tables/run $(TESTED) -m 'not old_release' -k 'not iceberg and not test_debezium.py and not test_mysql.py' $(ARGS)

test-iceberg: ## test deliveries into Iceberg tables of a real catalog, also with faults
	$(BUILD_TESTED)
	tests/tables/run $(TESTED) -m 'not old_release' -k iceberg $(ARGS)

test-debezium: ## mirror PostgreSQL and MySQL tables through real Debezium
	$(BUILD_TESTED)
	tests/tables/run $(TESTED) test_debezium.py test_mysql.py $(ARGS)

test-video: ## test video streams with AWS's clients, ffmpeg and GStreamer, also with faults (ARGS=test_java.py)
	$(BUILD_TESTED)
	tests/video/run $(TESTED) $(ARGS)

test-roles: ## test roles with boto3, the KCL and a Kafka client, and Kubernetes as the issuer (ARGS=test_sts.py)
	$(BUILD_TESTED)
	tests/oidc/run $(TESTED) $(ARGS)

test-encryption: ## test encryption at rest, with key files and with moto as AWS KMS (ARGS=test_kms.py)
	$(BUILD_TESTED)
	tests/encryption/run $(TESTED) -m 'not old_release' $(ARGS)

releases: ## provide the program of each release for the upgrade tests (THALWEG_RELEASES=FOLDER has them; otherwise from Git)
	tests/system/upgrades --build

# The suite `upgrades` runs these three.
test-old-backups: releases
	$(BUILD_TESTED)
	tests/encryption/run $(TESTED) -m old_release $(ARGS)

# 542d423f is the last release whose positions in tables have no times.
test-old-positions: releases
	$(BUILD_TESTED)
	THALWEG_OLD_BIN=$(abspath $(THALWEG_CACHE))/releases/542d423f/thalweg \
		tests/tables/run $(TESTED) -k 'legacy or old_release' $(ARGS)

# ce975cbe is the last release whose replicas can diverge after a snapshot.
test-old-replicas: releases
	$(BUILD_TESTED)
	THALWEG_OLD_BIN=$(abspath $(THALWEG_CACHE))/releases/ce975cbe/thalweg tests/replicas/run $(TESTED) -m old_release $(ARGS)

test-old-libraries: ## run the last release's library tests, unchanged, against the new libraries (ARGS="python go")
	$(BUILD_TESTED)
	clients/test-released $(TESTED) $(ARGS)

test-replicas: ## compare every replica with a ledger through trims, drains, reshards and kills (ARGS="--seed=7 --seconds=600")
	$(BUILD_TESTED)
	tests/replicas/run $(TESTED) -m 'not old_release and not recovery' $(ARGS)

test-recovery: ## stop nodes, lose drawn sets of them for good, and follow the advice of the commands (ARGS="-k drawn --seed=100 --seeds=50")
	$(BUILD_TESTED)
	tests/replicas/run $(TESTED) -m 'recovery and not old_release' $(ARGS)

test-import: ## test `thalweg import` with the KPL, the KCL and kinesalite, also with kills (ARGS="--seed=7"; ARGS=measure)
	$(BUILD_TESTED)
	tests/import/run $(TESTED) $(ARGS)

test-retries: ## test which attempts of an AWS SDK are stored
	$(BUILD_TESTED)
	tests/retries/run $(TESTED) $(ARGS)

test-teams: ## test that one team cannot take a small node from another (ARGS="-s -k kafka")
	$(BUILD_TESTED)
	tests/teams/run $(TESTED) $(ARGS)

test-kafka: ## test the Kafka front with seven clients and Kafka's tools, also with faults (ARGS="-k sarama")
	$(BUILD_TESTED)
	$(CARGO) build $(LOCKED) -p thalweg-checker
	THALWEG_CHECK=$(CARGO_TARGET_DIR)/debug/thalweg-check tests/kafka/run $(TESTED) $(ARGS)

test-kafka-applications: ## run Spring, Kafka Streams, Quix, Connect, MirrorMaker 2 and Flink with their defaults (ARGS="-k spring")
	$(BUILD_TESTED)
	tests/kafka/run $(TESTED) applications $(ARGS)

# What `make verify` and `make test` do for the other crates, and that the feature `sql` of `thalweg` compiles.
check-sql:
	$(CARGO) clippy --locked $(SQL_PACKAGES) -p thalweg --features thalweg/sql --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked $(SQL_PACKAGES) -p thalweg --features thalweg/sql --no-deps \
		--document-private-items --lib
	$(CARGO) test $(LOCKED) $(SQL_PACKAGES)
	$(CARGO) build $(LOCKED) $(SQL_PACKAGES)

unsteady: ## repeat a test program under load until it fails (NAME=conformance ARGS=every_language MINUTES=30)
	@.ci/tests unsteady $(if $(MINUTES),--minutes $(MINUTES)) $(NAME) $(ARGS)

soak: ## run the long versions of the system tests: kills, reshards, pauses, elections, in a release build
	SOAK=1 $(CARGO) test $(LOCKED) --release -p thalweg-raft --test raft -- crowd --nocapture --test-threads=1
	SOAK=1 $(CARGO) test $(LOCKED) --release -p thalweg-system-tests $(ARGS) -- --nocapture --test-threads=1

planted: ## switch on one planted defect after the other: tests, simulation, crash suite must catch it (ARGS="--only NAME,NAME --layers simulation")
	$(CARGO) run $(LOCKED) -p thalweg-planted -- $(ARGS)

models: ## explore the protocol models, with larger bounds than `make test` (ARGS=--paths shows how bugs show)
	$(CARGO) build $(LOCKED) --release -p thalweg-models
	@$(CARGO_TARGET_DIR)/release/thalweg-models --long $(ARGS)

MINUTES ?=
SCENARIO ?= everything
SEED ?= $(shell date +%s)
chaos: ## real servers under load and faults, judged and drawn (MINUTES=20 SCENARIO=everything SEED=7)
	$(CARGO) build $(LOCKED) --release -p thalweg -p thalweg-chaos
	@$(CARGO_TARGET_DIR)/release/thalweg-chaos run chaos/scenarios/$(SCENARIO).toml \
		--seed $(SEED) $(if $(MINUTES),--minutes $(MINUTES)) $(ARGS)

# One process a seed, one a core.
SIMULATE := $(CARGO_TARGET_DIR)/simulation/thalweg-simulate
RECORDED := chaos/simulation/recorded
SEEDS ?=
drill: ## use every feature at once through restores, copies and failovers, judged by a ledger (SEEDS=30 PROFILE=simulation)
	$(BUILD_TESTED)
	$(CARGO) build $(LOCKED) -p thalweg-chaos
	@THALWEG_BIN="$(TESTED)" \
		$(CARGO_TARGET_DIR)/debug/thalweg-chaos drill $(if $(SEEDS),--seeds 1-$(SEEDS)) $(ARGS)

progress: ## check that every API keeps working while one node is half broken (use PROFILE=simulation or THALWEG_BIN=...)
	$(BUILD_TESTED)
	$(CARGO) build $(LOCKED) -p thalweg-chaos
	@THALWEG_BIN="$(TESTED)" $(CARGO_TARGET_DIR)/debug/thalweg-chaos progress $(ARGS)

full-disks: CASES = one-singles-trim all-singles-trim one-batches-trim all-batches-trim one-batches-delete all-batches-delete
full-disks: ## fill disks with records, and recover as the errors advise (use PROFILE=simulation or THALWEG_BIN=...)
	$(BUILD_TESTED)
	$(CARGO) build $(LOCKED) -p thalweg-chaos
	@failed=0; $(foreach case,$(CASES),THALWEG_BIN="$(TESTED)" \
		$(CARGO_TARGET_DIR)/debug/thalweg-chaos full-disks $(subst -, ,$(case)) $(ARGS) || failed=1;) exit $$failed

# The first seed comes from the time, so that each search tries seeds that no earlier one has.
FROM ?= $(shell date +%s)00
simulate: ## search for bugs in simulated clusters, with new seeds (MINUTES=60 or SEEDS=200; ARGS="--scenario kafka")
	$(BUILD_SIMULATE)
	@$(SIMULATE) sweep --from $(FROM) $(if $(SEEDS),--seeds $(SEEDS)) $(if $(MINUTES),--minutes $(MINUTES)) $(ARGS)

# The same runs every time, so a failure is the fault of a change.
simulate-known:
	$(BUILD_SIMULATE)
	$(SIMULATE) sweep --recorded $(RECORDED) --seeds 20 --twice 2
	$(SIMULATE) sweep --scenario progress --seeds 14 --seconds 30
	$(SIMULATE) sweep --scenario everything --seeds 2 --seconds 30 --twice 1

# The gate never leaves these out. They use the debug build, whose crates `make test` needs anyway.
SHORT_SWEEP := $(CARGO_TARGET_DIR)/debug/thalweg-simulate sweep --seconds 20
simulate-short:
	$(CARGO) build $(LOCKED) -p thalweg-simulation
	$(SHORT_SWEEP) --recorded $(RECORDED)/17000004.json --scenario rebuilds --seeds 3
	$(SHORT_SWEEP) --scenario everything --seeds 2

simulate-seed: ## simulate one seed or plan, or shrink it (ARGS="--seed 17 --trace trace.txt", ARGS="shrink --plan FILE")
	$(BUILD_SIMULATE)
	@$(SIMULATE) $(ARGS)

verify: fmt-check links manual-sizes scripts layering planted-places clippy ## check format, links, layering, places of planted defects and lints; changes nothing

# --locked here always: a check writes nothing, Cargo.lock neither.
fmt-check:
	$(CARGO) fmt --all --check

links:
	@.ci/setup --with python
	.ci/links

manual-sizes:
	@.ci/manual/sizes.py

scripts:
	.ci/check-scripts

layering:
	$(CARGO) test --locked -p thalweg-layering

# A refactoring may leave a planted defect without its place in the source; the failure says what to do.
planted-places:
	$(CARGO) test --locked -p thalweg-planted

clippy:
	$(CARGO) clippy --locked $(WITHOUT_SQL) --all-targets -- -D warnings

# Private items are documented too: module docs point at them. With `--examples`, dependencies have the features with
# which clippy has checked them.
docs: ## build the API documentation, and fail on a warning
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked $(WITHOUT_SQL) --no-deps --document-private-items \
		--lib --examples $$($(CARGO) metadata --locked --no-deps --format-version 1 | .ci/programs)

advisories: ## check the dependencies of the programs and the five libraries for security advisories; queries osv.dev
	.ci/advisories $(ARGS)

site: ## build the manual as a searchable site in OUT/site; needs mdbook
	.ci/manual/book.py $(OUT)/site

fix: ## format, and apply what clippy can fix by itself
	$(CARGO) clippy --fix --allow-dirty --allow-staged $(WITHOUT_SQL) --all-targets
	$(CARGO) fmt --all

bench: ## measure a three-node cluster on this machine (ARGS="produce --help", ARGS=encryption; SDKs as load: --client rust, java)
	$(CARGO) build $(LOCKED) --release -p thalweg
	@.ci/bench $(CARGO_TARGET_DIR)/release/thalweg $(ARGS)

compare: ## measure beside Kafka and NATS, or the Kinesis API (ARGS="--only thalweg,kafka --rounds 1", ARGS=--kinesis; THALWEG_BIN=...)
	$(if $(THALWEG_BIN),,$(CARGO) build $(LOCKED) --release -p thalweg)
	@THALWEG_BIN="$(or $(THALWEG_BIN),$(CARGO_TARGET_DIR)/release/thalweg)" python3 -B tests/compare/driver/compare.py $(ARGS)

measure-compaction: ## measure the disk use, memory and write latency of compacted topics (RECORDS=1000000; THALWEG_BIN=...)
	$(if $(THALWEG_BIN),,$(CARGO) build $(LOCKED) --release -p thalweg)
	tests/kafka/run "$(or $(THALWEG_BIN),$(CARGO_TARGET_DIR)/release/thalweg)" -s measure_compaction.py $(ARGS)

measure-rebuild: ## measure writes while a node is rebuilt over slow links, as root (ARGS="OLDER_PROGRAM --mbit 40"; THALWEG_BIN=...)
	$(if $(THALWEG_BIN),,$(CARGO) build $(LOCKED) --release -p thalweg)
	@PYTHONPATH=tests/support python3 -B tests/compare/driver/rebuild.py "$(or $(THALWEG_BIN),$(CARGO_TARGET_DIR)/release/thalweg)" $(ARGS)

CUTS ?= 200
CORRUPTIONS ?= 500
crash: ## cut the power under a node's log, damage its files, break its disk (CUTS=200 CORRUPTIONS=500)
	$(CARGO) build $(LOCKED) -p thalweg-crash
	@$(CARGO_TARGET_DIR)/debug/thalweg-crash --cuts $(CUTS) --corruptions $(CORRUPTIONS) $(ARGS)

dist: ## build for release and pack it into OUT=dist: archive, .deb, image, licences, checksums
	$(CARGO) build $(LOCKED) --release -p thalweg
	$(CARGO) build $(LOCKED) --release -p thalweg-sql-cli
	packaging/dist $(CARGO_TARGET_DIR)/release/thalweg $(OUT)

crates: ## pack the binary and the Rust client as a registry of crates gets them
	packaging/crates package

kubernetes: ## try the Helm chart on a real Kubernetes on this machine, as root (ARGS="upgrade scale-down")
	$(BUILD_TESTED)
	tests/kubernetes/run $(TESTED) $(ARGS)

install: ## build for release and put `thalweg` and `thalweg-sql` into cargo's bin folder
	$(CARGO) install --locked --path crates/thalweg
	$(CARGO) install --locked --path crates/app/sql-cli
