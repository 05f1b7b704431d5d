# What is done to this project. 'make help' says what there is.

# There are two builds. `swift run`, demo, test and docs share the unoptimized one. All else uses scripts/build-release.

ORDERS ?= Benchmarks/orders.jsonl
SECONDS ?= 60
# More options for the soak, such as SOAK="--seed 17".
SOAK ?=
# Of 'make simulate': how many seeds, from which on, and of which scenario (all).
SEEDS ?= 1000
START ?= 1
SCENARIO ?=
# What 'make bench' runs, each with its usual settings.
BENCHMARKS := floor group active reads steps workflows queues tasks jobs services connections engine open-runs backup takeover start idle idle-groups groups two-tier tenth-node core micro log snapshots
# Of 'make bench-peers': how often each is measured, and where the reports go.
ROUNDS ?= 5
OUT ?= .build/bench-peers
# Of 'make package': the product, the folder of the Swift package that has it, and its version; see docs/operations/installing.md.
PRODUCT ?= flotilla
FROM ?=
VERSION ?=
# To replay one: its load in seconds, its faults, and TRACE=1 for what happens in it.
LOAD ?=
FAULTS ?=
TRACE ?=

RUN = .build/release

.PHONY: help setup demo check check-python check-sdks test dist test-dist long library wheel go-module jar conformance bench-languages docs reference verify fix bench bench-peers figures allocations soak trace simulate simulate-hashes sanitize mutants executables simulator package check-package clean

help: ## what can be made
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## install the Debian packages that are missing
	@scripts/setup

demo: setup ## orders on three nodes, two of them killed; ORDERS=path for other orders
	@echo "Building; the first time this takes some minutes."
	@scripts/build-debug --product flotilla
	@scripts/build-debug --product flotilla-bench
	@.build/debug/flotilla-bench demo --orders "$(ORDERS)"

test: setup ## the unit tests, unoptimized and with few seeds; ONLY=Jobs,Proxy for all tests of those targets
	@FLOTILLA_FEWER_SEEDS=1 FLOTILLA_ONLY_TESTS=$(ONLY) scripts/test

check: test

dist: setup ## the command, Debian package, wheel, Go modules and jar with checksums, into .build/dist
	@scripts/dist

test-dist: setup ## test the result of 'make dist'; ONLY="python go" for some steps
	@scripts/test-dist $(ONLY)

long: setup ## what is too long for CI, such as all seeds, against the result of 'make dist'; ONLY=seeds for one step
	@scripts/long $(ONLY)

check-python: wheel ## ruff, mypy and the tests of the Python SDK and worker
	@scripts/setup python3-venv golang-go
	@scripts/build-release flotilla
	scripts/check-python

check-sdks: check-python ## the same, and the linters and tests of the C library and the Go and Java SDKs
	scripts/check-library
	scripts/check-go
	scripts/check-java

library: setup ## libflotilla.so, flotilla.h and the command, into .build/library
	@scripts/library

wheel: library ## the Python package, into .build/wheel
	@scripts/wheel

go-module: library ## the Go modules with the library inside; see SDKs/go/README.md
	@scripts/go-module

jar: library ## the Java package with its sources, Javadoc and POM; see SDKs/java/README.md
	@scripts/jar

conformance: library ## one suite of scenarios in Swift, Python, Go and Java; ONLY=python for one language
	@scripts/build-release flotilla-conformance
	@scripts/conformance $(ONLY)

docs: setup ## the documentation of the public API with its tutorial, into .build/docs
	@scripts/docs

reference: setup ## regenerate the pages of docs/reference that are derived from the code
	FLOTILLA_DOCS=write scripts/test --filter 'ReferenceTests|RouteTableTests'

verify: ## read-only: format, warnings as errors, tests, sizes of files and functions
	scripts/format-check
	FLOTILLA_WARNINGS_AS_ERRORS=1 $(MAKE) --no-print-directory test
	scripts/sizes

fix: ## format all sources in place
	swift format format --in-place --parallel --recursive Sources Examples Benchmarks Tests Package.swift

bench: setup executables ## the figures; SCENARIO=name for one of those that Benchmarks/README.md lists
	@for scenario in $(if $(SCENARIO),$(SCENARIO),$(BENCHMARKS)); do \
	    echo "== $$scenario"; .build/release/flotilla-bench $$scenario || exit 1; \
	done

bench-peers: setup ## the goals, measured beside five other systems in turns: OUT=folder, ROUNDS=5
	@Benchmarks/Peers/setup
	@$(MAKE) --no-print-directory executables
	@Benchmarks/Goals/measure "$(OUT)" $(ROUNDS)

bench-languages: library ## steps in each language, beside DBOS and Temporal's development server
	@scripts/build-release flotilla
	@Benchmarks/Languages/measure

figures: library executables ## measure every published figure again, in about 100 minutes
	@Benchmarks/Peers/setup
	@Benchmarks/Results/measure .build/figures/$$(git rev-parse --short HEAD)

allocations: setup ## fail where a proposal, an entry or a command allocates more than is recorded
	@scripts/build-release flotilla-bench
	@$(RUN)/flotilla-bench allocations

soak: setup executables ## random kills under load; SECONDS=60, SOAK="--seed N" repeats one
	@$(RUN)/flotilla-bench soak --seconds $(SECONDS) $(SOAK)

trace: setup executables ## system calls of three nodes: is every start fsynced by a majority before the answer?
	@$(RUN)/flotilla-bench trace

simulate: setup simulator ## look for failing seeds: SEEDS=1000, START=1, SCENARIO=compositions (or another, or fleets)
	@$(if $(TRACE)$(FAULTS),,$(RUN)/flotilla-simulate --check-hashes)
	@$(RUN)/flotilla-simulate --seeds $(SEEDS) --start $(START) $(if $(SCENARIO),--scenario $(SCENARIO)) \
	    $(if $(LOAD),--load $(LOAD)) $(if $(FAULTS),--faults $(FAULTS)) $(if $(TRACE),--trace)

simulate-hashes: setup simulator ## record the trace hashes anew, after a change that makes other histories
	@$(RUN)/flotilla-simulate --record-hashes

simulator:
	@scripts/build-release flotilla-simulate

sanitize: setup ## all tests under the thread sanitizer, then under the address sanitizer; ONLY=IO for some targets
	FLOTILLA_FEWER_SEEDS=1 FLOTILLA_ONLY_TESTS=$(ONLY) scripts/test --sanitize thread
	FLOTILLA_FEWER_SEEDS=1 FLOTILLA_ONLY_TESTS=$(ONLY) scripts/test --sanitize address

mutants: setup ## which test finds which known bug; MUTANT=name for one, QUICK=1 for few seeds
	@QUICK=$(QUICK) scripts/mutants $(MUTANT)

executables:
	@scripts/build-release flotilla flotilla-bench

package: setup ## a Debian package; PRODUCT=name for a service of your own, FROM=its folder, VERSION=1.2
	@$(if $(FROM),FROM="$(FROM)") $(if $(VERSION),VERSION="$(VERSION)") scripts/package "$(PRODUCT)"

check-package: setup ## install, run, upgrade and purge the package in a clean Debian tree; as root
	@scripts/check-package

clean: ## remove everything that was built
	rm -rf .build
