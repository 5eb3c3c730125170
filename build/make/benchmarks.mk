# Benchmarks. docs/performance.md has their figures.

# The budgets apply to the build that users get. Without conda, that of `make binary` stands in, and the benchmark says so.
OWN_PLATFORM := $(if $(filter aarch64,$(shell uname -m)),linux-aarch64,linux-64)
HAS_CONDA := $(shell command -v micromamba || command -v mamba || command -v conda)
SHIPPED_BINARY := dist/$(OWN_PLATFORM)/kukuri-sidecar/kukuri-sidecar
BUDGETED := $(if $(HAS_CONDA),$(SHIPPED_BINARY),$(BINARY))
BUDGETED_BUILD := $(if $(filter --binary --binary=% --source --from,$(ARGS)),,$(if $(HAS_CONDA),dist/$(OWN_PLATFORM)/start,$(BINARY)))

##@ Benchmarks of the program and its clients
bench-rpc: $(CAN_TEST) $(BINARY) ## [ARGS=--anchor]: start-up, memory, round trips and exit times of the frozen binary beside their targets
	$(PY) tests/bench/rpc.py $(BINARY) $(ARGS)

bench-setup: $(CAN_TEST) ## [ARGS="--only HEAD"]: from a clone and an empty home to the terminal app's first message, beside the last release (needs the package index)
	@build/need.sh node npm
	PYTHONPATH=sidecar:tests $(PY) -m bench.first_message $(ARGS)

##@ Benchmarks of messages under load
bench: $(CAN_TEST) $(BINARY) ## throughput, CPU and latency beside the Rust endpoint; without ARGS also bench-signed
	$(PY) tests/bench/compare.py $(ARGS)
	@$(if $(ARGS),,$(MAKE) --no-print-directory bench-signed)

bench-signed: $(CAN_TEST) $(if $(KUKURI_SIDECAR_BIN)$(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--seconds 10 --only unsigned signed"]: 1,000 signed messages a second, with history and beside native Rust nodes; the highest rate (6 minutes)
	@tests/peers/build_rust_peers.sh --release || echo "... so nothing is compared with native Rust nodes"
	PYTHONPATH=sidecar:tests $(PY) tests/bench/signed.py $(ARGS)

##@ Benchmarks of groups and keepers
bench-keeper: $(CAN_TEST) ## [ARGS="--users 100 --released"]: one keeper with 100 and 1,000 users: their return, memory and its stop; its restart and idle CPU beside the last release (35 minutes)
	PYTHONPATH=sidecar:tests $(PY) -m bench.keeper $(ARGS)

##@ Benchmarks of relays, files and streams
bench-relay-outage: $(CAN_TEST) ## [ARGS="--only dies hangs-without-discovery --relays serve-relay"]: a chat's pause when its relay fails, beside the last release (3 minutes; needs cargo)
	@build/need.sh cargo
	@tests/peers/build_rust_peers.sh
	PYTHONPATH=sidecar:tests $(PY) -m bench.relay_outage $(ARGS)

bench-streams: $(CAN_TEST) $(if $(filter --source,$(ARGS)),,$(BINARY)) $(DUMBPIPE) ## [ARGS=--source]: streams beside blob.get and dumbpipe, and 100 at once (root; under a minute)
	PYTHONPATH=sidecar:tests $(PY) tests/bench/streams.py $(ARGS)

bench-files: $(CAN_TEST) $(BINARY) ## [ARGS="--only picture large"]: files beside iroh-blobs, over distance, and beside messages (root; 4 minutes)
	@build/need.sh cargo
	@tests/peers/build_rust_peers.sh --release
	PYTHONPATH=sidecar:tests $(PY) tests/bench/files.py $(ARGS)

##@ Benchmarks of groups and keepers
bench-sixty: $(CAN_TEST) $(BUDGETED_BUILD) ## [ARGS="--sizes small --only start search --without-release"]: 60 groups after three years: start, first screen, search, backup and memory, beside the last release
	@build/need.sh programs
	PYTHONPATH=sidecar:tests $(PY) tests/bench/sixty.py --binary $(BUDGETED) $(ARGS)

bench-sixty-files: $(CAN_TEST) $(BUDGETED_BUILD) ## [ARGS="--only refused"]: 60 groups with 20,000 files: start, memory and idle CPU; the traffic of receipts (root; 6 minutes)
	@build/need.sh programs
	PYTHONPATH=sidecar:tests $(PY) tests/bench/sixty_files.py --binary $(BUDGETED) $(ARGS)

bench-groups: $(CAN_TEST) $(if $(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--devices 200 --turns 0"]: opening a group and removing a member as it grows; messages beside a private topic (4 minutes)
	PYTHONPATH=sidecar:tests $(PY) tests/bench/groups.py $(ARGS)

##@ Benchmarks of the program and its clients
bench-check: $(CAN_PLOT) $(BUDGETED_BUILD) ## [ARGS="--only start hub --out FILE"]: is every budget of tests/bench/budgets.toml kept? (20 minutes; needs cargo)
	@build/need.sh node
	@tests/peers/build_rust_peers.sh --release
	PYTHONPATH=sidecar:tests $(PY) tests/bench/check.py --binary $(BUDGETED) $(ARGS)

bench-released: $(CAN_TEST) $(BINARY) ## [ARGS="--turns 9 --only hub"]: start, memory, idle, stream and hub in turns with the last release
	PYTHONPATH=sidecar:tests $(PY) tests/bench/beside_release.py $(ARGS)

bench-growth: $(CAN_PLOT) $(BINARY) ## [ARGS=--accept]: what twice as many messages, topics, peers and DHT nodes cost, four times in a row
	PYTHONPATH=sidecar:tests $(PY) tests/bench/growth.py $(ARGS)

##@ Benchmarks of history and state
bench-archive: $(CAN_TEST) $(BINARY) .cache/runtimes/.ready tests/bench/hypercore/node_modules/.package-lock.json ## [ARGS="--tenth --only newcomer far"]: a history of a million messages: memory, pages, catching up beside Hypercore
	PYTHONPATH=sidecar:tests $(PY) tests/bench/archive.py $(ARGS)

bench-hiding: $(CAN_TEST) $(if $(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--source --messages 10000"]: hiding 50,000 messages among 100,000, and a tenth of that
	PYTHONPATH=sidecar:tests:packages/python $(PY) tests/bench/hiding.py $(ARGS)

bench-refusing: $(CAN_TEST) $(if $(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--source --posts 8000"]: erasing 80,000 posts of a refused author, and what another topic notices
	PYTHONPATH=sidecar:tests:packages/python $(PY) tests/bench/refusing.py $(ARGS)

bench-expiring: $(CAN_TEST) ## [ARGS="--messages 10000"]: 50,000 messages of a group expiring, and what another topic notices
	PYTHONPATH=sidecar:tests:packages/python $(PY) tests/bench/expiring.py $(ARGS)

bench-everyday: $(CAN_TEST) $(if $(filter --source,$(ARGS)),,$(BINARY)) $(JS_TOOLS) ## [ARGS="--source --only send leave"]: everyday calls at two sizes, through each client beside bare JSON-RPC (10 minutes)
	@build/need.sh node chromium
	PYTHONPATH=sidecar:tests:packages/python $(PY) tests/bench/everyday.py $(ARGS)

bench-queries: $(CAN_TEST) $(BINARY) ## [ARGS="--messages 100000 --only answers"]: channels, jumps, badges and searches among a million messages; catching up with an index
	PYTHONPATH=sidecar:tests:packages/python $(PY) tests/bench/queries.py $(ARGS)

bench-state: $(CAN_TEST) $(BINARY) .cache/runtimes/.ready tests/bench/hypercore/node_modules/.package-lock.json ## [ARGS="--keys 10000 --only newcomer far"]: shared state of 10,000 and 100,000 keys: writes, reads, memory, a newcomer beside Hyperbee
	PYTHONPATH=sidecar:tests $(PY) tests/bench/state.py $(ARGS)

bench-import: $(CAN_TEST) $(BINARY) .cache/runtimes/.ready tests/bench/hypercore/node_modules/.package-lock.json ## [ARGS="--room group --only view"]: imported keys through the Node client: the first view, a newcomer beside Hyperbee
	PYTHONPATH=sidecar:tests $(PY) tests/bench/state_import.py $(ARGS)

bench-tables: $(CAN_TEST) $(BINARY) $(JS_TOOLS) ## [ARGS=5000]: CPU time to load rows into TinyBase, and for one change, beside the last release
	@release=$$(PYTHONPATH=tests $(PY) -m peers.released --frozen) && eval "node tests/bench/tables.mjs $$release $(ARGS)"

tests/bench/%/node_modules/.package-lock.json: tests/bench/%/package-lock.json | .cache/runtimes/.ready
	cd tests/bench/$* && PATH="$(CURDIR)/.cache/runtimes/newest/bin:$$PATH" npm ci --no-audit --no-fund --loglevel=error
	@touch $@

##@ Benchmarks of messages under load
bench-live: $(CAN_TEST) $(if $(filter --source,$(ARGS)),,$(BINARY)) .cache/runtimes/.ready tests/bench/hyperswarm/node_modules/.package-lock.json ## [ARGS="--source --seconds 3 --turns 1"]: cursors and voice among six: delay and CPU time, beside hyperswarm
	PYTHONPATH=sidecar:tests $(PY) -m bench.live $(ARGS)

soak: $(CAN_TEST) $(if $(SHIPPED),dist/$(OWN_PLATFORM)/start,$(BINARY)) ## [MINUTES=60] [RATE=1000] [SHIPPED=1] [ARGS="--talkers 2"]: memory of a sidecar with 50 peers, some of which keep talking (root)
	@build/need.sh cargo
	@tests/peers/build_rust_peers.sh --release
	@$(if $(SHIPPED),KUKURI_SIDECAR_BIN="$(CURDIR)/$(SHIPPED_BINARY)") KUKURI_RUST_PEER="$(CARGO_TARGET_DIR)/release/iroh-peer" PYTHONPATH=sidecar:tests $(PY) tests/bench/steady.py --minutes $(or $(MINUTES),60) --rate $(or $(RATE),1000) $(ARGS)

##@ Emulated networks
day: $(CAN_TEST) $(if $(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--only meeting --source"]: a laptop's day beside the last release: bytes at the router, the time to meet again, bad lines (root)
	PYTHONPATH=sidecar:tests $(PY) -m bench.day $(ARGS)

crowd: $(CAN_TEST) $(if $(filter --source,$(ARGS)),,$(BINARY)) ## [ARGS="--size 12 --source --no-released"]: a class of 25 joins five groups at once, beside the last release (root; 6 minutes)
	PYTHONPATH=sidecar:tests $(PY) -m bench.classroom $(ARGS)
