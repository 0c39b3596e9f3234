# What one does here. `make` alone says what there is.
#
# Everything goes through .ci/cargo, which installs what is missing (and says so), builds
# RocksDB once, and keeps the results outside the checkout.

export CARGO_TARGET_DIR ?= $(HOME)/.cache/thalweg/target
CARGO := .ci/cargo
# CI builds exactly what Cargo.lock says and reports every failure, not only the first.
LOCKED := $(if $(CI),--locked)
KEEP_GOING := $(if $(CI),--no-fail-fast)

# The dev profile starts soonest. For figures use PROFILE=release, as `make bench` does.
PROFILE ?= dev
BIN := $(CARGO_TARGET_DIR)/$(if $(filter dev,$(PROFILE)),debug,$(PROFILE))
ARGS ?=
OUT ?= dist
# DataFusion doubles the time of a build, so only releases, tests and `SQL=1` have it.
WITH_SQL := --features thalweg/sql

.DEFAULT_GOAL := help
.PHONY: help dev test test-sql unsteady soak simulate build-simulation simulate-seed chaos models planted crash dist crates kubernetes verify fmt-check layering planted-places clippy docs fix bench compare install

help: ## say what there is
	@echo "Thalweg: make TARGET [ARGS=...] [PROFILE=release]"
	@echo
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/  make \1|\2/p' Makefile | awk -F'|' '{ printf "%-16s %s\n", $$1, $$2 }'
	@echo
	@echo "First time here: \`make dev\`, then the tour in README.md from a second terminal."
	@echo "One crate at a time: .ci/cargo test -p thalweg-wal"
	@echo "Builds are kept in $(CARGO_TARGET_DIR)"

dev: ## build and start a three-node cluster in one process (ARGS="--nodes 1"; SQL=1 with `thalweg sql`)
	@[ -d $(BIN) ] || echo 'The first build takes about eight minutes on two idle cores: RocksDB, then some 300 crates.'
	$(CARGO) build $(LOCKED) --profile $(PROFILE) -p thalweg $(if $(SQL),$(WITH_SQL))
	@echo 'In a second terminal: export PATH="$(BIN):$$PATH"'
	@exec $(BIN)/thalweg dev $(ARGS)

test: ## run every test, and simulate two hours of clusters in the time that the tests wait
ifeq ($(ARGS),)
	$(BUILD_SIMULATE)
	BESIDE="$(SWEEP) --hours 2 --minutes 60 --twice 3" .ci/tests $(LOCKED)
else
	$(CARGO) test $(LOCKED) $(KEEP_GOING) --workspace $(WITH_SQL) $(ARGS)
endif

# With `--examples` the binary gets the features that tests need, and so shares all crates with `make test`.
test-sql: ## test the command `thalweg sql`, also beside DuckDB and with the clients of Postgres (ARGS="-k schedule")
	$(CARGO) build $(LOCKED) --workspace $(WITH_SQL) --bin thalweg --examples
	tests/sql/run $(CARGO_TARGET_DIR)/debug/thalweg $(ARGS)

unsteady: ## repeat a test program under load until it fails (NAME=conformance ARGS=every_language MINUTES=30)
	@MINUTES=$(MINUTES) .ci/tests unsteady $(NAME) $(ARGS)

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
SWEEP := $(SIMULATE) sweep --regressions $(CURDIR)/chaos/simulation/seeds.txt
BUILD_SIMULATE := $(CARGO) build $(LOCKED) --profile simulation -p thalweg-simulation
HOURS ?=
SEEDS ?=
simulate: ## simulate whole clusters under faults, seed by seed (HOURS=10 or SEEDS=200, MINUTES=5)
	$(BUILD_SIMULATE)
	@$(SWEEP) $(if $(HOURS),--hours $(HOURS)) \
		$(if $(SEEDS),--seeds $(SEEDS)) $(if $(MINUTES),--minutes $(MINUTES)) $(ARGS)

build-simulation:
	$(BUILD_SIMULATE)

simulate-seed: ## simulate one seed, or shrink it (ARGS="--seed 17 --trace trace.txt", ARGS="shrink --seed 17")
	$(BUILD_SIMULATE)
	@$(SIMULATE) $(ARGS)

verify: fmt-check layering planted-places clippy docs ## check format, layering, places of planted defects, lints and docs; changes nothing

# --locked here always: a check writes nothing, Cargo.lock neither.
fmt-check:
	$(CARGO) fmt --all --check

layering:
	$(CARGO) test --locked -p thalweg-layering

# A refactoring may leave a planted defect without its place in the source; the failure says what to do.
planted-places:
	$(CARGO) test --locked -p thalweg-planted

clippy:
	$(CARGO) clippy --locked --workspace $(WITH_SQL) --all-targets -- -D warnings

# Private items are documented too: module docs point at them. With `--examples`, dependencies have the features with
# which clippy has checked them.
docs:
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked --workspace $(WITH_SQL) --no-deps --document-private-items \
		--lib --examples $$($(CARGO) metadata --locked --no-deps --format-version 1 | .ci/programs)

fix: ## format, and apply what clippy can fix by itself
	$(CARGO) clippy --fix --allow-dirty --allow-staged --workspace $(WITH_SQL) --all-targets
	$(CARGO) fmt --all

bench: ## measure a three-node cluster on this machine (ARGS="produce --help"; SDKs as load: --client rust, java)
	$(CARGO) build $(LOCKED) --release -p thalweg
	@.ci/bench $(CARGO_TARGET_DIR)/release/thalweg $(ARGS)

compare: ## measure beside Kafka, NATS and a bare pipeline, in turns (ARGS="--only thalweg,kafka --rounds 1"; THALWEG_BIN=...)
	$(if $(THALWEG_BIN),,$(CARGO) build $(LOCKED) --release -p thalweg)
	@THALWEG_BIN="$(or $(THALWEG_BIN),$(CARGO_TARGET_DIR)/release/thalweg)" python3 -B tests/compare/driver/compare.py $(ARGS)

CUTS ?= 200
CORRUPTIONS ?= 500
crash: ## cut the power under a node's log, damage its files, break its disk (CUTS=200 CORRUPTIONS=500)
	$(CARGO) build $(LOCKED) -p thalweg-crash
	@$(CARGO_TARGET_DIR)/debug/thalweg-crash --cuts $(CUTS) --corruptions $(CORRUPTIONS) $(ARGS)

dist: ## build for release and pack it into OUT=dist: archive, .deb, image, licences, checksums
	$(CARGO) build $(LOCKED) --release -p thalweg $(WITH_SQL)
	packaging/dist $(CARGO_TARGET_DIR)/release/thalweg $(OUT)

crates: ## pack the binary and the Rust client as a registry of crates gets them
	packaging/crates package

kubernetes: ## try the Helm chart on a real Kubernetes on this machine, as root (ARGS="upgrade scale-down")
	$(CARGO) build $(LOCKED) --profile $(PROFILE) -p thalweg
	tests/kubernetes/run $(BIN)/thalweg $(ARGS)

install: ## build for release and put `thalweg` into cargo's bin folder
	$(CARGO) install --locked --path crates/thalweg --features sql
