# Emulated networks, simulations, attacks and fuzzing.

SENDME_ROOT := $(call escaped,$(HOME))/.cache/kukuri-sidecar/sendme
SENDME := $(SENDME_ROOT)/bin/sendme
$(SENDME):
	@build/need.sh cargo
	cargo install sendme --version 0.37.1 --locked --root $(SENDME_ROOT)

##@ Other implementations
sendme: $(CAN_TEST) $(SENDME) ## a file and a folder to and from the real sendme, in network namespaces (root; cargo builds it outside the clone)
	$(PY) -m pytest -m slow tests/interop/test_sendme.py $(ARGS)

DUMBPIPE_ROOT := $(call escaped,$(HOME))/.cache/kukuri-sidecar/dumbpipe
DUMBPIPE := $(DUMBPIPE_ROOT)/bin/dumbpipe
$(DUMBPIPE):
	@build/need.sh cargo
	cargo install dumbpipe --version 0.40.1 --locked --root $(DUMBPIPE_ROOT)

dumbpipe: $(CAN_TEST) $(DUMBPIPE) ## streams to and from the real dumbpipe, in network namespaces (root; cargo builds it outside the clone)
	$(PY) -m pytest -m slow tests/interop/test_dumbpipe.py $(ARGS)

##@ Emulated networks
loss: $(CAN_TEST) ## [ARGS="--seeds 3"]: delivery times over lossy paths and shares of a full queue, beside Reno and Cubic
	PYTHONPATH=sidecar:tests $(PY) -m sim.loss_report $(ARGS)

sweep: $(CAN_TEST) ## [ARGS="--first 0 --lines 60 -v"]: a transfer beside a chat on random lines, beside the last release and Cubic
	PYTHONPATH=sidecar:tests $(PY) -m sim.sweep $(ARGS)

nat: $(CAN_TEST) ## [ARGS="--only home cone --parts names"]: who meets whom through which routers, by name and by id, sidecars and iroh's own nodes (root)
	@build/need.sh cargo
	tests/peers/build_rust_peers.sh
	PYTHONPATH=sidecar:tests $(PY) tests/bench/nat.py $(ARGS)

networks: $(CAN_TEST) .cache/debian/.ready ## meeting by name between five kinds of network, and the requests that it costs (root)
	@build/need.sh cargo
	tests/peers/build_rust_peers.sh
	$(PY) -m pytest -q -s -m "slow or not slow" tests/lab/test_networks.py tests/node/rendezvous/test_pkarr_cost.py $(ARGS)

##@ Faults and attacks
faults: $(CAN_TEST) ## break one thing after the other in a lab: does `doctor` name it first? (root)
	$(PY) -m pytest -s -m slow tests/e2e/test_diagnostics.py

adversary: $(CAN_TEST) $(BINARY) ## [ONLY="sybils holes"] [SECONDS=10]: attacks on a sidecar and on a Rust node, and what honest peers notice (root)
	@build/need.sh cargo
	@tests/peers/build_rust_peers.sh --release
	@KUKURI_RUST_PEER="$(CARGO_TARGET_DIR)/release/iroh-peer" PYTHONPATH=sidecar:tests $(PY) -m adversary.report --seconds $(or $(SECONDS),10) $(if $(ONLY),--only $(ONLY))

fuzz: $(CAN_TEST) .cache/pypy/pypy3 ## [ONLY="dns quic"] [SECONDS=120] [CASES=100000000] [BLIND=1]: any bytes into every parser, state machine and server; adds to .cache/fuzz/figures.md
	@$(PY) -m pip install --quiet --disable-pip-version-check --require-hashes -r tests/fuzz/requirements.lock
	@PYTHONPATH=sidecar:tests $(PY) -m fuzz.report $(if $(BLIND),--blind,--keep) --seconds $(or $(SECONDS),120) $(if $(CASES),--until $(CASES)) $(if $(ONLY),--only $(ONLY))

orphans: $(CAN_TEST) $(or $(PLATFORMS:%=dist/%/start),$(BINARY) $(ONE_FILE)) ## [COUNT=1000] [PLATFORMS="linux-64 win-64"]: kill sidecars and their hosts in every way: how soon are they gone?
	@$(if $(filter-out dist/win-64/%,$^),$(PY) tests/peers/orphans.py $(or $(COUNT),1000) $(filter-out dist/win-64/%,$^))
	@$(if $(filter dist/win-64/%,$^),tests/windows/orphans.sh $(or $(COUNT),1000))

##@ Checks and docs
screenshots: $(CAN_TEST) ## take the pictures of the README anew (root)
	PYTHONPATH=sidecar:tests $(PY) tests/terminal/screenshots.py

##@ Simulations
sim: $(if $(filter steady,$(ONLY)),$(CAN_TEST),$(CAN_PLOT)) ## [NODES="100 1000"] [ONLY=steady]: gossip simulations of the production core beside the Rust figures, and steady messages beside their goals
ifneq ($(ONLY),steady)
	PYTHONPATH=sidecar:tests $(PY) -m sim.gossip_report --nodes $(or $(NODES),100 1000)
	@PYTHONPATH=sidecar:tests $(PY) -m sim.gossip_plots .cache/gossip.png
endif
	PYTHONPATH=sidecar:tests $(PY) -m sim.steady_report

sim-state: $(CAN_TEST) ## [SEEDS=1000] [ARGS="--first 7"]: is the shared state the same everywhere after partitions, kills, restored backups and wrong clocks?
	PYTHONPATH=sidecar:tests $(PY) -m sim.shared_state --seeds $(or $(SEEDS),1000) $(ARGS)

sim-groups: $(CAN_TEST) ## [SEEDS=1000] [ARGS="--first 7"] [ARGS=--break]: do groups keep their invariants through partitions, crashes, wrong clocks and liars?
	PYTHONPATH=sidecar:tests $(PY) -m sim.groups --seeds $(or $(SEEDS),1000) $(ARGS)

sim-accounts: $(CAN_TEST) ## [SEEDS=1000] [ARGS="--first 7 -v"]: do accounts keep their invariants through kills, backups, absent friends and a thief?
	PYTHONPATH=sidecar:tests $(PY) -m sim.accounts --seeds $(or $(SEEDS),1000) $(ARGS)

sim-delivery: $(CAN_TEST) ## [SEEDS=1000] [ARGS="--seed 7 -v"]: is the delivery contract kept through stalls, kills, partitions, loss and wrong clocks?
	PYTHONPATH=sidecar:tests $(PY) -m sim.delivery --seeds $(or $(SEEDS),1000) $(ARGS)

disk-faults: $(CAN_TEST) ## [SEEDS=30] [ARGS="--seed 7"]: does every answered write outlast kills, a full disk and failing writes?
	DISK_SEEDS=$(or $(SEEDS),30) $(PY) -m pytest -q tests/disk/test_random_faults.py $(ARGS)

life: $(CAN_TEST) ## [SEEDS=20] [ARGS="--seed 7"] [ARGS="--removals --old 0.3"] [ARGS=--files|--queries|--private]: is a room the same room through joins, leaves, kills, restarts and jumps of the clock?
	@build/need.sh node
	PYTHONPATH=sidecar:tests:packages/python $(PY) -m life.report --seeds $(or $(SEEDS),20) $(ARGS)

town: $(CAN_TEST) ## [ARGS="--only stories --first 7 --seeds 1 -v"]: whole nodes behind routers on a virtual clock: do friends always meet, and what does a day cost?
	PYTHONPATH=sidecar:tests $(PY) -m sim.town $(ARGS)

applicants: $(CAN_TEST) ## [ARGS="--applicants 30 --minutes 10"]: 300 ask to join a group for an hour in the town: do guests get in, and what does it cost?
	PYTHONPATH=sidecar:tests $(PY) -m sim.town.applicants $(ARGS)

long-log: $(CAN_TEST) ## [ARGS="--devices 100 --removals 40 --kb-per-s 8"]: how long does a newcomer to a group of 250 devices wait on a slow line in the town?
	PYTHONPATH=sidecar:tests $(PY) -m sim.town.long_logs $(ARGS)

worst-line: $(CAN_TEST) ## [ARGS="--seeds 20"]: how long does a first meeting take at 64 kbit/s, a round trip of 2.5 s and 5 % loss in the town?
	PYTHONPATH=sidecar:tests $(PY) -m sim.town.worst_line $(ARGS)

sim-live: $(CAN_TEST) ## [ARGS="--only ways transfers --seed 7"]: cursors and voice in the town: delay, upload and loss of signals, beside messages and bare datagrams
	PYTHONPATH=sidecar:tests $(PY) -m sim.town.live $(ARGS)

sim-crowd: $(CAN_TEST) ## [NODES="100 1000 10000"] [ARGS="--seed 7"]: a signed topic with churn in which a fifth of the members write: losses, bytes, memory
	PYTHONPATH=sidecar:tests $(PY) -m sim.crowd $(if $(NODES),--nodes $(NODES)) $(ARGS)

sim-presence: $(CAN_TEST) ## [NODES="50 1000"]: member lists and bytes per node as a topic grows
	PYTHONPATH=sidecar:tests $(PY) -m sim.presence $(if $(NODES),--nodes $(NODES))

sim-dht: $(CAN_TEST) ## [NODES="1000 10000 50000"] [ARGS=--bytes]: the DHT core at scale beside the Rust policy's figures
	PYTHONPATH=sidecar:tests $(PY) -m sim.dht_report $(if $(NODES),--nodes $(NODES)) $(ARGS)

.cache/pypy/pypy3: tests/fuzz/fetch_pypy.sh
	@$< $(@D) || echo "parsers will be fuzzed on CPython, at a fifth of the speed"

##@ Tests
mutants: $(CAN_TEST) $(TINYBASE) $(DHT_JS) .cache/iroh-wheels/.ready ## [ONLY="backup freed"] [DRAW=50 IN="node/dht proto/dht" SEED=7]: put listed or random faults into the program: do the tests notice each?
	PYTHONPATH=tests $(PY) -m $(if $(DRAW),mutants.draw --count $(DRAW) $(SEED:%=--seed %) $(IN),mutants.report $(ONLY)) $(ARGS)

reach: $(CAN_TEST) $(TINYBASE) $(DHT_JS) ## FILE=rooms/groups/hiding.py[:LINE]: the tests that run this source; the first call takes as long as both tiers
	@PYTHONPATH=tests $(PY) -m mutants.reach "$(FILE)" $(ARGS)

guards: $(CAN_TEST) $(TINYBASE) ## [ARGS="rooms/groups --diff main"] [ARGS="--kept --drop 60"]: the checks that never refuse anything in the two tiers
	PYTHONPATH=tests $(PY) -m mutants.guards $(ARGS)
