# Packages, and builds for other systems.

$(ONE_FILE): $(BINARY)
	@echo "freezing the one-file program ..."
	@$(FREEZE) --workpath .cache/one-file --distpath $(@D) -- --one-file
	@touch $@

##@ Packages and other systems
# FROZEN=folder packs a program that is already frozen, for npm and pip only. That needs no .venv.
FROZEN :=
GIVEN := $(if $(wildcard $(call escaped,$(FROZEN))),$(call escaped,$(FROZEN)),$(FROZEN))
# On Windows, a one-file program would outlive whoever kills it.
PACKED_ONE_FILE := $(if $(EXE),,$(ONE_FILE))
PACKER := $(if $(FROZEN),"$(or $(PYTHON),python3)",$(PY))
packages: $(or $(GIVEN),$(PLATFORMS:%=dist/%/start),$(BINARY) $(PACKED_ONE_FILE)) ##* [PLATFORMS="linux-64 win-64"]: what app developers install: npm packages, wheels, archives, one-file program, SHA256SUMS
	@$(PACKER) build/packages.py dist/packages $(or $(GIVEN),$(or $(PLATFORMS:%=dist/%/kukuri-sidecar),dist/kukuri-sidecar $(PACKED_ONE_FILE:%=--one-file %)) --archive)

npm-packages: $(or $(GIVEN),$(BINARY)) ##* only the two packages that a Node app installs, in dist/npm-packages
	@$(PACKER) build/packages.py dist/npm-packages $(or $(GIVEN),$(dir $(BINARY))) --only-npm

new: export NEW_DIR := $(value DIR)
new: export NEW_TEMPLATE := $(value TEMPLATE)
new: ##* DIR=../my-app [TEMPLATE=react|tauri|node|python]: a project of your own, installed and ready to start
	@PYTHON="$(BASE_PYTHON)" build/need.sh python
	@"$(BASE_PYTHON)" build/new.py --check
	@$(if $(FROZEN),,$(MAKE) --silent --no-print-directory $(BINARY))
	@$(PACKER) build/new.py $(or $(GIVEN),$(dir $(BINARY)))

vendor: export VENDOR_DIR := $(value DIR)
vendor: ##* DIR=../my-app [PLATFORMS=win-64]: add this system's program to a project of make new, or upgrade the project
	@PYTHON="$(BASE_PYTHON)" build/need.sh python
	@"$(BASE_PYTHON)" build/vendor.py --check
	@$(if $(FROZEN),,$(MAKE) --silent --no-print-directory $(or $(PLATFORMS:%=dist/%/start),$(BINARY)))
	@$(PACKER) build/vendor.py $(or $(GIVEN),$(PLATFORMS:%=dist/%/kukuri-sidecar),$(dir $(BINARY)))

new-test: $(CAN_TEST) $(BINARY) $(JS_TOOLS) ## make a project of each template, delete the clone, and run all but the window; follow the tutorial (needs the npm registry)
	@build/need.sh node npm chromium cargo webkit
	$(PY) -m pytest -q -m slow tests/install/test_new_projects.py tests/install/test_template.py tests/install/test_tutorial.py $(ARGS)
OTHER_BUILDS += install/test_tutorial.py

new-deb: $(CAN_TEST) $(BINARY) ## follow the tutorial to its .deb, and check the page and the sidecar in it (needs cargo and both registries)
	@build/need.sh node npm cargo webkit
	CARGO_TARGET_DIR="$(CARGO_TARGET_DIR)" PYTHONPATH=sidecar:tests $(PY) -m install.tutorial_deb

npm-folder: $(or $(GIVEN),$(BINARY)) ## client and program in dist/npm; npm runs this when it installs from a folder or from git
	@$(PACKER) build/npm_folder.py dist/npm $(or $(GIVEN),$(dir $(BINARY)))

publish: PLATFORMS := linux-64 linux-aarch64 win-64
publish: export PUBLISH_FROM := $(value FROM)
publish: $(CAN_TEST) ## [FROM=folder] [PLATFORMS=linux-64]: upload the packages to npm and PyPI, with FROM those of the workflow (maintainer; docs/releasing.md)
# An empty FROM is refused: it must not lead to a release without macOS. `unexport` defines it, so ask where it comes from.
ifeq ($(filter command environment,$(origin FROM)),)
	@$(MAKE) --silent $(PLATFORMS:%=dist/%/start)
	build/publish.sh $(PLATFORMS:%=dist/%/kukuri-sidecar)
else
	@build/publish.sh --from "$$PUBLISH_FROM"
endif

dist/%/start: $(CAN_BUILD) $(SOURCES)
	build/freeze_for.sh $*

reproduce: $(BINARY) ## freeze again from nothing: is every byte the same?
	@rm -rf .cache/again
	@$(FREEZE) --clean --workpath .cache/again/work --distpath .cache/again
	diff -r dist/kukuri-sidecar .cache/again/kukuri-sidecar && echo "the same, $$(find dist/kukuri-sidecar -type f | wc -l) files"

freeze-with: ## [VERSION=3.14] [ARGS=demo]: freeze a copy of the clone with another Python that has only OpenSSL's hashes, and run its self-test (needs conda)
	build/freeze_with.sh $(or $(VERSION),3.14) $(ARGS)

audit: $(CAN_TEST) ## known holes in everything that we use, by pip-audit, npm audit and cargo audit (internet)
	@build/need.sh python node cargo
	@build/audit.sh

portable: PLATFORMS := linux-64 linux-aarch64 win-64
portable: $(CAN_TEST) ## [PLATFORMS=win-64]: the program for old Linux, arm64 and Windows, in dist/PLATFORM, tried by qemu and Wine (needs conda)
	@$(MAKE) --silent $(sort dist/linux-64/start $(PLATFORMS:%=dist/%/start))
	PLATFORMS="$(PLATFORMS)" $(PY) -m pytest -m slow tests/e2e/test_portable.py $(ARGS)

windows: $(CAN_TEST) dist/win-64/start .cache/debian/.ready ## [ARGS=tests/e2e/test_topics.py]: the end-to-end tests on the Windows program, by Wine; then its clients (needs conda and cargo)
	@build/need.sh wine cargo
	@tests/peers/build_rust_peers.sh >/dev/null
	@rm -rf .cache/wine # a registry for each network namespace of the last run
	PATIENCE=4 KUKURI_SIDECAR_BIN="$(CURDIR)/tests/windows/kukuri-sidecar" PYTHONPATH=sidecar:tests \
		$(PY) -m pytest -p windows.known -m "not slow" $(or $(ARGS),tests/e2e tests/inputs tests/interop/test_rust_gossip.py)
	$(if $(ARGS),,tests/windows/hosts.sh)
