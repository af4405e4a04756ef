# `make verify` changes no source file. `make fix` does.

SEED ?= 1
N ?= 100
MINUTES ?= 60
TARGET := $(abspath $(or $(CARGO_TARGET_DIR),target))

.PHONY: verify quick fix sim swarm planted mutants soak header docs install packages dist dist-check

verify:
	.ci/run --all

# The tests that catch most mistakes: the unit tests without their exhaustive searches, the Rust API
# of each feature, and the checks of the source tree. Selecting the workspace keeps the features of
# dependencies as in `cargo test --workspace`, so that both share one build.
SEARCHES = model_check:: _any_turn a_loss_at_each_step ranges_are_merged every_flipped_byte \
	damage_is_reported the_disk_store_matches for_an_hour outage_of_any_length \
	agree_on_what_moves moves_little_more every_schedule
quick:
	cargo test --workspace --exclude sim --exclude ring-ffi-test-ops --lib -- \
		--quiet $(SEARCHES:%=--skip %)
	cargo test --workspace --test api -- --quiet alone:: kv:: shared_procs:: topic:: transaction::
	cargo test --workspace --test processes -- --quiet tidy::

fix:
	cargo fmt --all
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged -- -D warnings
	cargo fmt --all

# Replays one simulator seed: make sim SEED=42
sim:
	cargo run -p sim --bin swarm -- --seed $(SEED)

# Runs many seeds, from a different first seed each time: make swarm N=1000
swarm:
	cargo run -p sim --bin swarm -- --seeds $(N) --jobs 2

# Checks that the planted bugs are detected, all or some: make planted BUGS="R2 W6"
# Selecting a test enables the dev-dependencies, so that the build of `cargo test` is reused.
planted:
	cargo build --workspace --bin mutation --test public_paths
	$(TARGET)/debug/mutation planted $(BUGS)

# Draws random mutants of core, and prints those that the tests miss: make mutants ARGS="--since main"
mutants:
	cargo build --workspace --bin mutation --test public_paths
	$(TARGET)/debug/mutation random $(ARGS)

# Runs five members under load and faults, without an operator: make soak SEED=42 MINUTES=60
soak:
	cargo build --release
	cargo build --release -p ring-ffi
	cargo build --workspace --bin soak --test public_paths
	python3 -m venv $(TARGET)/soak
	RING_LIB_DIR=$(TARGET)/release RING_INCLUDE_DIR=$(CURDIR)/include \
		$(TARGET)/soak/bin/pip install --quiet --disable-pip-version-check celery ./bindings/python
	$(TARGET)/debug/soak --seed $(SEED) --minutes $(MINUTES) --ring $(TARGET)/release/ring \
		--python $(TARGET)/soak/bin/python $(SOAK_FLAGS)

# Generates include/ring.h and include/ring.cdef.h from the sources of ffi.
header:
	RING_WRITE_HEADER=1 cargo test -p ring-ffi --lib --test header _is_fresh

# Builds the manual and the API references as a static site in target/site.
docs:
	docs/site/build

# Installs the C library, its header and the command: make install PREFIX=/usr/local DESTDIR=
install:
	@PREFIX="$(PREFIX)" DESTDIR="$(DESTDIR)" BUILT="$(BUILT)" bindings/c/install

# Tests every installation method in a clean directory, with the quick start of each language.
packages:
	tests/packages/all

# Builds the files of a release in dist/, for all platforms or some: make dist FOR=linux-x64-gnu
dist:
	bindings/dist/build $(FOR)

# Installs and runs the files in dist/.
dist-check:
	tests/packages/dist $(FOR)
