# Everything a person or CI runs. Set-up happens by itself; `make` alone lists the commands.
SHELL := /bin/sh
VENV := .venv
BIN := $(VENV)/$(if $(filter Windows_NT,$(OS)),Scripts,bin)
PY := $(BIN)/python
# Building needs only this first stage of .venv. Whatever runs code of tests/ depends on `setup`.
CAN_BUILD := $(VENV)/.can-build
MEET := 500 or merge or only_who_knows_the_secret or another_secret
BINARY := dist/kukuri-sidecar/kukuri-sidecar
ONE_FILE := .cache/one-file/dist/kukuri-sidecar
# No columns in tracebacks: 0.8 MB.
FREEZE = PYTHONHASHSEED=1 PYTHONNODEBUGRANGES=1 $(PY) -m PyInstaller --noconfirm --log-level ERROR build/kukuri-sidecar.spec
SOURCES := $(shell find sidecar -name '*.py') build/kukuri-sidecar.spec build/sbom.py pyproject.toml requirements.lock
CARGO_TARGET_DIR ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/kukuri-sidecar/cargo-target
APP := $(CARGO_TARGET_DIR)/release/kanoko
APP_SOURCES := $(filter-out %.md host-example/tauri/pictures/%,$(shell git ls-files host-example/Cargo.lock 'host-example/tauri*'))
# More workers than cores, because the tests wait for more than half of their time.
WORKERS ?= 6
# A file stays with one worker, so what its fixtures build is built once. A test that hangs prints its stack and ends the run.
BY_FILE := --dist loadfile --no-loadscope-reorder --max-worker-restart 0 -o faulthandler_timeout=590
NOT_QUICK := adversary app bench compat disk e2e install interop lab life packages sim terminal program/test_limits.py
NOT_QUICK += node/insight node/servers node/peers/test_reputation.py node/topics/test_acked.py rpc/test_transcripts.py
# These tests read /proc.
NOT_QUICK += $(if $(filter Linux,$(shell uname)),,proto/quic/test_bounded.py rpc/test_exit.py rpc/test_start.py)
# These tests assume the pipes, signals, sockets or locks of POSIX.
NOT_QUICK += $(if $(filter Windows_NT,$(OS)),fuzz net rpc guards/test_guards.py guards/test_produced.py)
export PYTHONPATH := sidecar
# Sidecars refuse public relays and resolvers, except in the two commands that are meant for the internet.
export KUKURI_TEST_GUARD := 1
chat app: KUKURI_TEST_GUARD :=
export PYTHONDONTWRITEBYTECODE := # where it is set, as in many containers, each of a thousand starts would compile all

.PHONY: $(shell sed -n 's/^\([a-z-]*\):.*\#\#.*/\1/p' Makefile)
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:

help: ## list the commands that most people need
	@grep -E '^[a-z-]+:.*##\*' Makefile | sed 's/:.*##\*/\t/' | expand -t 17
	@echo "make help-all lists the others: benchmarks, real peers, other systems, pictures."

help-all: ## list all commands
	@grep -E '^[a-z-]+:.*##' Makefile | sed 's/:.*##\*\?/\t/' | LC_ALL=C sort | expand -t 17

setup: $(VENV)/.ready ## make .venv from the lock file (every other command does it by itself)

# The first check names all that the command will miss later.
$(BINARY) test test-long test-all: NEEDS += freezer
demo chat board app check npm-packages test test-long test-all: NEEDS += node
board app check npm-packages test test-long test-all: NEEDS += npm

# A .venv whose Python is gone, or is not the one that PYTHON names, is made anew.
version_of = $(shell "$(1)" -VV 2>/dev/null)
VENV_VERSION := $(call version_of,$(PY))
ifneq ($(or $(VENV_VERSION),none),$(if $(PYTHON),$(call version_of,$(PYTHON)),$(VENV_VERSION)))
.PHONY: $(CAN_BUILD)
endif
BASE_PYTHON = $(or $(PYTHON),$(and $(VENV_VERSION),$(wildcard $(CAN_BUILD) $(VENV)/.ready),$(PY)),$(shell build/fastest_python.sh))

$(CAN_BUILD): requirements.lock
	@PYTHON="$(BASE_PYTHON)" build/need.sh python cryptography $(sort $(NEEDS))
	@echo "setting up $(VENV) (once) ..."
	@"$(BASE_PYTHON)" build/set_up.py build $(VENV)
	@touch $@

$(VENV)/.ready: $(CAN_BUILD)
	@echo "adding the tools for tests to $(VENV) (once) ..."
	@$(PY) build/set_up.py tests $(VENV)
	@touch $@

demo: $(BINARY) ##* three sidecars on this machine meet by a topic's name and talk, live
	@build/need.sh node
	@KUKURI_SIDECAR_BIN=$(or $(KUKURI_SIDECAR_BIN),$(CURDIR)/$(BINARY)) node host-example/node/demo.mjs

chat: $(BINARY) ## TOPIC=name [TICKET=...] [DHT=host:port]: talk in a topic from the terminal
	@build/need.sh node
	@KUKURI_SIDECAR_BIN=$(or $(KUKURI_SIDECAR_BIN),$(CURDIR)/$(BINARY)) node host-example/node/chat.mjs "$(TOPIC)" $(TICKET) $(addprefix --dht=,$(DHT))

BOARD := host-example/board/node_modules/.package-lock.json
board: $(BINARY) $(BOARD) ##* a team board in React; two tabs of your browser are two people
	@echo "Open the address below. For a second person, add ?profile=ben in another tab."
	@cd host-example/board && KUKURI_SIDECAR_BIN=$(or $(KUKURI_SIDECAR_BIN),$(CURDIR)/$(BINARY)) npm run --silent dev

board-test: setup $(BINARY) ## the board, built from the packed packages and used by two people in Chromium; screenshots in .cache/board
	@build/need.sh node chromium
	build/board_test.sh $(PY) $(dir $(BINARY))

app: $(APP) ##* Kanoko, the example app: topics, people and what the network does, in a window
	@$(APP)

app-test: setup $(APP) $(BOARD) ## the plugin with the real sidecar, and the app driven headless: meet, talk, reload, be killed
	cd host-example/tauri && npm test
	cd host-example/board && npm run build
	CARGO_TARGET_DIR=$(CARGO_TARGET_DIR) cargo build --release --locked --quiet --all-targets --manifest-path host-example/Cargo.toml
	KUKURI_SIDECAR_BIN=$(CURDIR)/$(BINARY) CARGO_TARGET_DIR=$(CARGO_TARGET_DIR) cargo test --release --locked --quiet --manifest-path host-example/Cargo.toml
	$(PY) -m pytest -m slow tests/app --ignore=tests/app/test_debs.py $(ARGS)

plugin-test: $(BINARY) host-example/tauri/node_modules/.package-lock.json ## the part of app-test that needs no window: the Tauri plugin's and Kanoko's unit tests (needs cargo)
	@build/need.sh node cargo webkit
	cd host-example/tauri && npm test
	@# The plugin's build script leaves paths of the clone that it ran in, which may be gone.
	@touch host-example/tauri-plugin-kukuri/build.rs
	@# These are the settings of `make clippy`, so the two share what they compile for macros and build scripts.
	CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_LTO=off CARGO_TARGET_DIR=$(dir $(CARGO_TARGET_DIR))app-target \
		KUKURI_SIDECAR_BIN=$(CURDIR)/$(BINARY) cargo test --release --locked --quiet --manifest-path host-example/tauri-plugin-kukuri/Cargo.toml

clippy: ## lint the Rust files of the Tauri plugin and apps that are newer than 0.2.0 (needs cargo)
	@build/need.sh python cargo webkit
	@# The plugin's build script leaves paths of the clone that it ran in, which may be gone.
	@touch host-example/tauri-plugin-kukuri/build.rs
	CARGO_TARGET_DIR=$(dir $(CARGO_TARGET_DIR))app-target $(or $(PYTHON),python3) build/clippy.py

app-deb: setup $(APP) packages ## the app as .deb packages, with the sidecar as a folder and as one file; installs and starts both
	CARGO_TARGET_DIR=$(CARGO_TARGET_DIR) build/app_debs.sh
	$(PY) -m pytest -m slow tests/app/test_debs.py $(ARGS)

app-photographs: setup $(APP) ## take the pictures of the app's README anew (root)
	PYTHONPATH=sidecar:tests $(PY) tests/app/photographs.py

$(APP): $(BINARY) $(APP_SOURCES) host-example/tauri/node_modules/.package-lock.json
	@build/need.sh cargo webkit
	@# Its build script leaves paths of the clone that it ran in, which may be gone.
	@cd host-example && CARGO_TARGET_DIR=$(CARGO_TARGET_DIR) cargo clean --quiet --release --package tauri-plugin-kukuri
	cd host-example/tauri && CARGO_TARGET_DIR=$(CARGO_TARGET_DIR) npx tauri build --no-bundle
	@touch $@

host-example/%/node_modules/.package-lock.json: host-example/%/package-lock.json
	@build/need.sh node
	cd host-example/$* && npm ci --no-audit --no-fund --loglevel=error
	@touch $@

JS_TOOLS := packages/node_modules/.package-lock.json
$(JS_TOOLS): packages/package-lock.json
	@build/need.sh node
	cd packages && npm ci --no-audit --no-fund --ignore-scripts --loglevel=error
	@touch $@

YJS := host-example/yjs/node_modules/.package-lock.json
NODE_TESTS := $(wildcard packages/node/test/*.test.mjs host-example/*/test/*.test.mjs)
LONG_NODE_TESTS := host-example/% %/bridge.test.mjs %/pages.test.mjs %/groups.test.mjs %/lasting_rooms.test.mjs %/loops.test.mjs %/slow_reader.test.mjs %/values.test.mjs
LONG_NODE_TESTS += %/page_files.test.mjs %/hooks.test.mjs %/pasted.test.mjs %/queries.test.mjs %/types.test.mjs
LONG_NODE_TESTS += %/writes.test.mjs %/pace.test.mjs %/templates.test.mjs %/vite_channel.test.mjs
test: NODE_TESTS := $(filter-out $(LONG_NODE_TESTS),$(NODE_TESTS))
test: CHOSEN = not interop and not slow $(if $(ARGS),,and not long)
test: ##* the tests that need no Rust, without the long ones
test-all: CHOSEN = not interop and not slow
test-long: NODE_TESTS := $(filter $(LONG_NODE_TESTS),$(NODE_TESTS))
test-long: CHOSEN = not interop and not slow and long
test-long: released .cache/runtimes/.ready ## what test-all adds to make test
test-all: released .cache/runtimes/.ready ## [WORKERS=6] [ARGS=tests/sim]: make test with all repetitions, long simulations, ways to install and released sidecars
test-long test-all $(if $(ARGS),test): .cache/installers/.ready
test test-long test-all: setup $(BINARY) .cache/iroh-wheels/.ready .cache/debian/.ready $(YJS) $(JS_TOOLS)
	@build/need.sh node $(if $(filter-out test,$@),chromium)
ifdef ARGS
	$(PY) -m pytest -m "$(CHOSEN)" $(ARGS)
else
	@# In a new clone, each worker would otherwise compile every test file.
	@test -d .cache/produced || $(PY) -m pytest --collect-only >/dev/null || true
	@rm -rf .cache/produced
	$(PY) -m pytest -q --produced=.cache/produced -m "$(CHOSEN) and not alone" -n $(WORKERS) $(BY_FILE)
	$(PY) -m pytest -q --produced=.cache/produced -m "$(CHOSEN) and alone"
	echo $(NODE_TESTS) | xargs -P 3 -n 1 node --test --test-reporter=spec
endif

# These need builds of their own: `make app-test`, `app-deb`, `portable` and `sendme` run them.
OTHER_BUILDS := app e2e/test_portable.py interop/test_sendme.py
test-slow: released $(BINARY) .cache/iroh-wheels/.ready .cache/debian/.ready .cache/installers/.ready .cache/runtimes/.ready $(JS_TOOLS) ## [ARGS="-k keeper"]: the tests that take minutes (root; needs cargo)
	@build/need.sh node cargo
	tests/peers/build_rust_peers.sh
	$(PY) -m pytest -m slow $(addprefix --ignore=tests/,$(OTHER_BUILDS)) $(or $(ARGS),-q -n 4 --dist worksteal)

quick: setup ##* most tests in a few minutes: those that need no frozen program, network or long simulation
	$(PY) -m pytest -q -n 4 --dist worksteal -m "not (interop or slow or long or alone or e2e)" \
		$(addprefix --ignore=tests/,$(NOT_QUICK)) $(ARGS)

released: setup ## unpack and set up the released commits in .cache/released, for comparisons
	@PYTHONPATH=tests $(PY) -m peers.released

check-js: $(JS_TOOLS) $(BOARD) $(YJS) host-example/tauri/node_modules/.package-lock.json ## oxlint and strict tsc, on all but the files in build/js/exempt.txt
	node build/js/check.mjs

check: setup check-js ##* format, lint, types, import rules, schema drift, dead links
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	@# Each system has a cache of its own: one for all would be thrown away at every run.
	printf '%s\n' linux win32 darwin | xargs -P 3 -I SYSTEM $(BIN)/mypy --platform SYSTEM --cache-dir .mypy_cache/SYSTEM
	PYTHONPATH=sidecar:packages/python $(BIN)/lint-imports --no-logo
	$(PY) -m kukuri_sidecar schema --check
	$(PY) build/page_permissions.py --check
	$(PY) build/blocking_client.py --check
	$(PY) build/check_docs.py

DOCS := .cache/docs
DOCS_PY := $(PY:$(VENV)/%=$(DOCS)/venv/%)
docs: $(DOCS)/venv/.ready $(DOCS)/node/.ready ##* the manual as a site with search, in .cache/docs/site; fails on a dead link
	@$(DOCS_PY) build/site/make_site.py

$(DOCS)/venv/.ready: build/site/requirements.lock
	@PYTHON=$(PYTHON) build/need.sh python
	@echo "setting up $(@D) (once) ..."
	@$(or $(PYTHON),python3) -m venv --clear $(@D)
	@$(DOCS_PY) -m pip install --quiet --disable-pip-version-check --require-hashes --prefer-binary -r $<
	@touch $@

$(DOCS)/node/.ready: build/site/package-lock.json
	@build/need.sh node
	@mkdir -p $(@D) && cp build/site/package*.json $(@D)
	@cd $(@D) && npm ci --no-audit --no-fund --ignore-scripts --loglevel=error
	@touch $@

interop: setup $(BINARY) .cache/debian/.ready ## real Rust iroh-gossip peers (needs cargo; the build is cached outside the clone)
	@build/need.sh cargo
	tests/peers/build_rust_peers.sh
	$(PY) -m pytest -m interop $(or $(ARGS),-q -n 2 $(BY_FILE))

SENDME = $(HOME)/.cache/kukuri-sidecar/sendme/bin/sendme
$(SENDME):
	@build/need.sh cargo
	cargo install sendme --version 0.37.1 --locked --root $(SENDME:/bin/sendme=)

sendme: setup $(SENDME) ## a file and a folder to and from the real sendme, in network namespaces (root; cargo builds it outside the clone)
	$(PY) -m pytest -m slow tests/interop/test_sendme.py $(ARGS)

binary: $(BINARY) ##* the frozen one-dir build

$(BINARY): $(CAN_BUILD) $(SOURCES)
	@PYTHON=$(PY) build/need.sh $(sort $(NEEDS))
	@echo "freezing $@ ..."
	@rm -rf .cache/pyinstaller # it would not notice another Python or a change of the spec's own code
	@$(FREEZE) --workpath .cache/pyinstaller --distpath dist
	@$(PY) build/smoke.py $(BINARY)
	@touch $@

$(ONE_FILE): $(BINARY)
	@echo "freezing the one-file program ..."
	@$(FREEZE) --workpath .cache/one-file --distpath $(@D) -- --one-file
	@touch $@

# FROZEN=folder packs a program that is already frozen, for npm and pip only. That needs no .venv.
FROZEN :=
PACKER := $(if $(FROZEN),$(or $(PYTHON),python3),$(PY))
packages: $(or $(FROZEN),$(PLATFORMS:%=dist/%/start),$(BINARY) $(ONE_FILE)) ##* [PLATFORMS="linux-64 win-64"]: what app developers install: npm packages, wheels, archives, one-file program, SHA256SUMS
	@$(PACKER) build/packages.py dist/packages $(or $(FROZEN),$(or $(PLATFORMS:%=dist/%/kukuri-sidecar),dist/kukuri-sidecar --one-file $(ONE_FILE)) --archive)

npm-packages: $(or $(FROZEN),$(BINARY)) ##* only the two packages that a Node app installs, in dist/npm-packages
	@$(PACKER) build/packages.py dist/npm-packages $(or $(FROZEN),$(dir $(BINARY))) --only-npm

npm-folder: $(or $(FROZEN),$(BINARY)) ## client and program in dist/npm; npm runs this when it installs from a folder or from git
	@$(PACKER) build/npm_folder.py dist/npm $(or $(FROZEN),$(dir $(BINARY)))

publish: PLATFORMS := linux-64 linux-aarch64 win-64
publish: setup ## [PLATFORMS=linux-64]: upload the packages to npm and PyPI (maintainer; docs/releasing.md)
	@$(MAKE) --silent $(PLATFORMS:%=dist/%/start)
	build/publish.sh $(PLATFORMS:%=dist/%/kukuri-sidecar)

dist/%/start: $(CAN_BUILD) $(SOURCES)
	build/freeze_for.sh $*

reproduce: $(BINARY) ## freeze again from nothing: is every byte the same?
	@rm -rf .cache/again
	@$(FREEZE) --clean --workpath .cache/again/work --distpath .cache/again
	diff -r dist/kukuri-sidecar .cache/again/kukuri-sidecar && echo "the same, $$(find dist/kukuri-sidecar -type f | wc -l) files"

freeze-with: ## [VERSION=3.14]: freeze a copy of the clone with another Python, and run its self-test (needs conda)
	build/freeze_with.sh $(or $(VERSION),3.14)

schema: setup ## write rpc-schema/ and Python's blocking Room and State from the code
	$(PY) -m kukuri_sidecar schema
	$(PY) build/page_permissions.py
	$(PY) build/blocking_client.py

format: setup ##* let ruff format and mend
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

bench-rpc: setup $(BINARY) ## [ARGS=--anchor]: start-up, memory, round trips and exit times of the frozen binary beside their targets
	$(PY) tests/bench/rpc.py $(BINARY) $(ARGS)

bench-setup: setup ## [ARGS="--only HEAD"]: from a clone and an empty home to the tutorial's first message, beside 0.3.0 (needs the package index)
	@build/need.sh node npm
	PYTHONPATH=sidecar:tests $(PY) -m bench.first_message $(ARGS)

bench-feed: $(BINARY) ## [ARGS="5000 5"]: messages a second that a Node host can publish, and another can hear
	@node tests/bench/feed.mjs $(BINARY) $(ARGS)

bench-windows: setup $(BINARY) $(JS_TOOLS) ## [ARGS=5000]: 20,000 stored messages into a page in Chromium, beside a frozen window, a Node host and 0.3.0
	PYTHONPATH=sidecar:tests $(PY) -m bench.frozen_window $(ARGS)

# `make bench NAME=rpc` is another spelling of `make bench-rpc`.
bench: $(if $(NAME),bench-$(NAME),setup $(BINARY)) ## throughput, CPU and latency beside the Rust endpoint; without ARGS also bench-signed
	$(if $(NAME),,$(PY) tests/bench/compare.py $(ARGS))
	@$(if $(NAME)$(ARGS),,$(MAKE) --no-print-directory bench-signed)

bench-signed: setup $(if $(KUKURI_SIDECAR_BIN)$(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--seconds 10 --only unsigned signed"]: 1,000 signed messages a second, with history and beside native Rust nodes; the highest rate (6 minutes)
	@tests/peers/build_rust_peers.sh --release || echo "... so nothing is compared with native Rust nodes"
	PYTHONPATH=sidecar:tests $(PY) tests/bench/signed.py $(ARGS)

bench-sendme: setup $(BINARY) $(SENDME) ## [ARGS="--only 1GB 1000 10000 --turns 1"]: send and receive beside sendme (root; 4 minutes)
	PYTHONPATH=sidecar:tests $(PY) tests/bench/sendme.py $(ARGS)

bench-files: setup $(BINARY) ## [ARGS="--only picture large"]: files beside iroh-blobs, over distance, and beside messages (root; 4 minutes)
	@build/need.sh cargo
	@tests/peers/build_rust_peers.sh --release
	PYTHONPATH=sidecar:tests $(PY) tests/bench/files.py $(ARGS)

bench-requests: setup $(if $(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--count 2000"]: a request to a member beside a peer.send, on loopback
	PYTHONPATH=sidecar:tests $(PY) tests/bench/asking.py $(ARGS)

bench-groups: setup $(if $(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--devices 200 --turns 0"]: opening a group and removing a member as it grows; messages beside a private topic (4 minutes)
	PYTHONPATH=sidecar:tests $(PY) tests/bench/groups.py $(ARGS)

bench-presence: setup $(BINARY) ## [ARGS="--count 50"]: member lists, their traffic, and how soon a leave and a crash show
	PYTHONPATH=sidecar:tests $(PY) tests/bench/members.py $(ARGS)

bench-check: setup $(BINARY) ## [ARGS="--only start hub --out FILE"]: is every budget of tests/bench/budgets.toml kept? (15 minutes; needs cargo)
	@build/need.sh node
	@tests/peers/build_rust_peers.sh --release
	PYTHONPATH=sidecar:tests $(PY) tests/bench/check.py $(ARGS)

bench-released: setup $(BINARY) ## [ARGS="--turns 9 --only hub"]: start, memory, idle, stream and hub in turns with the released commit
	PYTHONPATH=sidecar:tests $(PY) tests/bench/beside_release.py $(ARGS)

bench-growth: setup $(BINARY) ## [ARGS=--accept]: what twice as many messages, topics, peers and DHT nodes cost, four times in a row
	PYTHONPATH=sidecar:tests $(PY) tests/bench/growth.py $(ARGS)

bench-load: setup $(BINARY) ## [ARGS="--seconds 10"]: hubs at 10,000 messages a second, and more than two sidecars can take
	$(PY) tests/bench/load.py $(ARGS)

bench-idle: setup $(BINARY) ## [ARGS="--minutes 2"]: CPU, wake-ups and memory alone and with 50 peers in 10 topics (root)
	PYTHONPATH=sidecar:tests $(PY) tests/bench/steady.py $(ARGS)

bench-disk: setup $(if $(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--only bytes slow rooms --source"]: bytes written, writes to a slow disk and in many rooms, beside 0.3.0
	@build/need.sh cc
	PYTHONPATH=sidecar:tests $(PY) -m bench.disk_writes $(ARGS)

bench-history: setup $(BINARY) ## [ARGS="--turns 5"]: how soon a late joiner has 1,000 messages, and what that costs live ones (root)
	PYTHONPATH=sidecar:tests $(PY) tests/bench/late_joiner.py $(ARGS)

bench-archive: setup $(BINARY) .cache/runtimes/.ready tests/bench/hypercore/node_modules/.package-lock.json ## [ARGS="--tenth --only newcomer far"]: a history of a million messages: memory, pages, catching up beside Hypercore
	PYTHONPATH=sidecar:tests $(PY) tests/bench/archive.py $(ARGS)

bench-queries: setup $(BINARY) ## [ARGS="--messages 100000 --only answers"]: channels, jumps, badges and searches among a million messages; catching up with an index
	PYTHONPATH=sidecar:tests:packages/python $(PY) tests/bench/queries.py $(ARGS)

bench-state: setup $(BINARY) .cache/runtimes/.ready tests/bench/hypercore/node_modules/.package-lock.json ## [ARGS="--keys 10000 --only newcomer far"]: shared state of 10,000 and 100,000 keys: writes, reads, memory, a newcomer beside Hyperbee
	PYTHONPATH=sidecar:tests $(PY) tests/bench/state.py $(ARGS)

bench-import: setup $(BINARY) .cache/runtimes/.ready tests/bench/hypercore/node_modules/.package-lock.json ## [ARGS="--room group --only view"]: imported keys through the Node client: the first view beside 0.3.0, a newcomer beside Hyperbee
	PYTHONPATH=sidecar:tests $(PY) tests/bench/state_import.py $(ARGS)

bench-client-state: setup $(BINARY) ## [ARGS="--seconds 5"]: state writes and watches through the Node client, beside 0.3.0
	PYTHONPATH=sidecar:tests $(PY) tests/bench/client_state.py $(ARGS)

tests/bench/hypercore/node_modules/.package-lock.json: tests/bench/hypercore/package-lock.json | .cache/runtimes/.ready
	cd tests/bench/hypercore && PATH="$(CURDIR)/.cache/runtimes/newest/bin:$$PATH" npm ci --no-audit --no-fund --loglevel=error
	@touch $@

bench-many: setup $(BINARY) ## [ARGS="--count 50 --rate 10"]: delivery times among sidecars that are 15 ms apart (root)
	PYTHONPATH=sidecar:tests $(PY) tests/bench/many.py $(ARGS)

soak: setup $(BINARY) ## [MINUTES=60] [RATE=1000] [ARGS="--talkers 2"]: memory of a sidecar with 50 peers, some of which keep talking (root)
	@build/need.sh cargo
	@tests/peers/build_rust_peers.sh --release
	@KUKURI_RUST_PEER=$(CARGO_TARGET_DIR)/release/iroh-peer PYTHONPATH=sidecar:tests $(PY) tests/bench/steady.py --minutes $(or $(MINUTES),60) --rate $(or $(RATE),1000) $(ARGS)

loss: setup ## [ARGS="--seeds 3"]: delivery times over lossy paths and shares of a full queue, beside Reno and Cubic
	PYTHONPATH=sidecar:tests $(PY) -m sim.loss_report $(ARGS)

bench-loss: setup $(BINARY) ## [ARGS="--turns 5"]: 1,000 messages a second over lines that lose packets, beside native Rust nodes (root)
	@tests/peers/build_rust_peers.sh --release || echo "... so nothing is compared with native Rust nodes"
	PYTHONPATH=sidecar:tests $(PY) tests/bench/lossy.py $(ARGS)

bench-dial: setup $(BINARY) ## [ARGS="--all --count 200"]: how long a connection takes, by delay, loss and stale addresses (root)
	PYTHONPATH=sidecar:tests $(PY) tests/bench/dial.py $(ARGS)

bench-discovery: setup $(BINARY) ## [ARGS="--runs 30 --only dht all"]: from exec to the first peer, by each source and with some of them dead (root)
	PYTHONPATH=sidecar:tests $(PY) tests/bench/discovery.py $(ARGS)

bench-local: setup $(BINARY) ## [ARGS="--runs 30"]: how soon two machines on one network meet, and what being alone costs (root)
	PYTHONPATH=sidecar:tests $(PY) tests/bench/local.py $(ARGS)

meet: setup $(BINARY) ## strangers of the frozen binary, and of the Rust crate, meet by a topic's name among 500 DHT nodes
	@build/need.sh cargo
	tests/peers/build_rust_peers.sh
	KUKURI_SIDECAR_BIN=$(CURDIR)/$(BINARY) $(PY) -m pytest -s -m "slow or not slow" -k "$(MEET)" \
		tests/interop/test_rendezvous.py tests/interop/test_tracker.py

nat: setup ## [ARGS="--only home cone --parts names"]: who meets whom through which routers, by name and by id, sidecars and iroh's own nodes (root)
	@build/need.sh cargo
	tests/peers/build_rust_peers.sh
	PYTHONPATH=sidecar:tests $(PY) tests/bench/nat.py $(ARGS)

day: setup $(if $(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--only meeting --source"]: a laptop's day beside 0.3.0: bytes at the router, CPU time, the time to meet again (root)
	PYTHONPATH=sidecar:tests $(PY) -m bench.day $(ARGS)

crowd: setup $(if $(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--size 12 --source --no-released"]: a class of 25 joins five groups at once, beside 0.3.0 (root; 6 minutes)
	PYTHONPATH=sidecar:tests $(PY) -m bench.classroom $(ARGS)

networks: setup .cache/debian/.ready ## meeting by name between five kinds of network, and the requests that it costs (root)
	@build/need.sh cargo
	tests/peers/build_rust_peers.sh
	$(PY) -m pytest -q -s -m "slow or not slow" tests/lab/test_networks.py tests/node/rendezvous/test_pkarr_cost.py $(ARGS)

nat-iroh: setup .cache/debian/.ready ## direct paths between a sidecar and a plain iroh node, also with lost packets (root)
	@build/need.sh cargo
	tests/peers/build_rust_peers.sh
	PYTHONPATH=sidecar:tests $(PY) tests/bench/nat_iroh.py $(ARGS)

faults: setup ## break one thing after the other in a lab: does `doctor` name it first? (root)
	$(PY) -m pytest -s -m slow tests/e2e/test_diagnostics.py

.PHONY: mistakes
mistakes: setup ## make the usual mistakes with rooms: does the first finding name each?
	$(PY) -m pytest -s -m "" tests/e2e/test_mistakes.py tests/compat/test_released_and_settings.py

adversary: setup $(BINARY) ## [ONLY="sybils holes"] [SECONDS=10]: attacks on a sidecar and on a Rust node, and what honest peers notice (root)
	@build/need.sh cargo
	@tests/peers/build_rust_peers.sh --release
	@KUKURI_RUST_PEER=$(CARGO_TARGET_DIR)/release/iroh-peer PYTHONPATH=sidecar:tests $(PY) -m adversary.report --seconds $(or $(SECONDS),10) $(if $(ONLY),--only $(ONLY))

fuzz: setup .cache/pypy/pypy3 ## [ONLY="dns quic"] [SECONDS=120] [CASES=100000000]: any bytes into every parser, state machine and server; adds to .cache/fuzz/figures.md
	@$(PY) -m pip install --quiet --disable-pip-version-check --require-hashes -r tests/fuzz/requirements.lock
	@PYTHONPATH=sidecar:tests $(PY) -m fuzz.report --keep --seconds $(or $(SECONDS),120) $(if $(CASES),--until $(CASES)) $(if $(ONLY),--only $(ONLY))

thin: setup ## more messages than a line carries, which becomes thin and wide again: what waits, what does not? (root)
	$(PY) -m pytest -s -m slow tests/e2e/test_bandwidth.py

orphans: setup $(or $(PLATFORMS:%=dist/%/start),$(BINARY) $(ONE_FILE)) ## [COUNT=1000] [PLATFORMS="linux-64 win-64"]: kill sidecars and their hosts in every way: how soon are they gone?
	@$(if $(filter-out dist/win-64/%,$^),$(PY) tests/peers/orphans.py $(or $(COUNT),1000) $(filter-out dist/win-64/%,$^))
	@$(if $(filter dist/win-64/%,$^),tests/windows/orphans.sh $(or $(COUNT),1000))

audit: setup ## known holes in everything that we use, by pip-audit, npm audit and cargo audit (internet)
	@build/need.sh python node cargo
	@build/audit.sh

screenshots: setup ## take the pictures of the README anew (root)
	PYTHONPATH=sidecar:tests $(PY) tests/terminal/screenshots.py

sim: setup ## [NODES="100 1000"]: gossip simulations of the production core beside the Rust figures
	PYTHONPATH=sidecar:tests $(PY) -m sim.gossip_report --nodes $(or $(NODES),100 1000)
	@PYTHONPATH=sidecar:tests $(PY) -m sim.gossip_plots .cache/gossip.png

sim-state: setup ## [SEEDS=1000] [ARGS="--first 7"]: is the shared state the same everywhere after partitions, kills, restored backups and wrong clocks?
	PYTHONPATH=sidecar:tests $(PY) -m sim.shared_state --seeds $(or $(SEEDS),1000) $(ARGS)

sim-groups: setup ## [SEEDS=1000] [ARGS="--first 7"] [ARGS=--break]: do groups keep their invariants through partitions, crashes, wrong clocks and liars?
	PYTHONPATH=sidecar:tests $(PY) -m sim.groups --seeds $(or $(SEEDS),1000) $(ARGS)

sim-delivery: setup ## [SEEDS=1000] [ARGS="--seed 7 -v"]: is the delivery contract kept through stalls, kills, partitions, loss and wrong clocks?
	PYTHONPATH=sidecar:tests $(PY) -m sim.delivery --seeds $(or $(SEEDS),1000) $(ARGS)

disk-faults: setup ## [SEEDS=30] [ARGS="--seed 7"]: does every answered write outlast kills, a full disk and failing writes?
	DISK_SEEDS=$(or $(SEEDS),30) $(PY) -m pytest -q tests/disk/test_random_faults.py $(ARGS)

life: setup ## [SEEDS=20] [ARGS="--seed 7 --released e5cf3de5"] [ARGS="--removals --old 0.3"] [ARGS=--files|--queries|--private]: is a room the same room through joins, leaves, kills, restarts and jumps of the clock?
	@build/need.sh node
	PYTHONPATH=sidecar:tests:packages/python $(PY) -m life.report --seeds $(or $(SEEDS),20) $(ARGS)

sim-crowd: setup ## [NODES="100 1000 10000"] [ARGS="--seed 7"]: a signed topic with churn in which a fifth of the members write: losses, bytes, memory
	PYTHONPATH=sidecar:tests $(PY) -m sim.crowd $(if $(NODES),--nodes $(NODES)) $(ARGS)

sim-pool: setup ## [SEEDS=20]: 40 rooms of six different people: how soon has each a neighbour, and does it keep them?
	PYTHONPATH=sidecar:tests $(PY) -m sim.many_rooms --seeds $(or $(SEEDS),20)

sim-presence: setup ## [NODES="50 1000"]: member lists and bytes per node as a topic grows
	PYTHONPATH=sidecar:tests $(PY) -m sim.presence $(if $(NODES),--nodes $(NODES))

sim-dht: setup ## [NODES="1000 10000 50000"] [ARGS=--bytes]: the DHT core at scale beside the Rust policy's figures
	PYTHONPATH=sidecar:tests $(PY) -m sim.dht_report $(if $(NODES),--nodes $(NODES)) $(ARGS)

.cache/iroh-wheels/.ready: tests/peers/iroh_wheels.lock $(VENV)/.ready
	$(PY) tests/peers/fetch_iroh_wheels.py
	@touch $@

.cache/debian/.ready: tests/lab/fetch_debian.sh
	@tests/lab/fetch_debian.sh $(@D) && touch $@ || echo "tests with a real router will be skipped"

.cache/installers/.ready: tests/install/fetch_installers.sh $(wildcard tests/install/tools/*lock*) $(VENV)/.ready
	@$< $(@D)
	@touch $@

.cache/runtimes/.ready: tests/install/fetch_runtimes.sh $(VENV)/.ready
	@$< $(@D)
	@touch $@

.cache/pypy/pypy3: tests/fuzz/fetch_pypy.sh
	@$< $(@D) || echo "parsers will be fuzzed on CPython, at a fifth of the speed"

clean: ## remove what was built here
	rm -rf $(VENV) .cache dist

portable: PLATFORMS := linux-64 linux-aarch64 win-64
portable: setup ## [PLATFORMS=win-64]: the program for old Linux, arm64 and Windows, in dist/PLATFORM, tried by qemu and Wine (needs conda)
	@$(MAKE) --silent $(sort dist/linux-64/start $(PLATFORMS:%=dist/%/start))
	PLATFORMS="$(PLATFORMS)" $(PY) -m pytest -m slow tests/e2e/test_portable.py $(ARGS)

windows: setup dist/win-64/start .cache/debian/.ready ## [ARGS=tests/e2e/test_topics.py]: the end-to-end tests on the Windows program, by Wine; then its clients (needs conda and cargo)
	@build/need.sh wine cargo
	@tests/peers/build_rust_peers.sh >/dev/null
	@rm -rf .cache/wine # a registry for each network namespace of the last run
	PATIENCE=4 KUKURI_SIDECAR_BIN=$(CURDIR)/tests/windows/kukuri-sidecar PYTHONPATH=sidecar:tests \
		$(PY) -m pytest -p windows.known -m "not slow" $(or $(ARGS),tests/e2e tests/inputs tests/interop/test_rust_gossip.py)
	$(if $(ARGS),,tests/windows/hosts.sh)
