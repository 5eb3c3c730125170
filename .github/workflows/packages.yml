# What app developers install, made for every platform and tried on real machines.
#
# NOT RUN YET. What `make portable` does is known to work on a developer's machine. The rest is a recipe: its first run
# is a test of the recipe, not of the product.
name: packages

on:
  workflow_dispatch:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash -el {0} # with the conda environment

jobs:
  linux-and-windows:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v3
        with: { environment-name: build, create-args: python=3.11 micromamba }
      - run: sudo apt-get update && sudo apt-get install -y qemu-user-static wine wine64 gcc-mingw-w64-x86-64-win32
      # AppArmor on Ubuntu 24.04 refuses the `unshare --user` of the tests.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: make portable
      - run: make packages PLATFORMS="linux-64 linux-aarch64 win-64"
      - uses: actions/upload-artifact@v6
        with: { name: linux-and-windows, path: dist/packages/ }

  macos:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: macos-15-intel, name: darwin-x64 }
          - { runner: macos-15, name: darwin-arm64 }
    runs-on: ${{ matrix.runner }}
    env:
      PYTHONHASHSEED: "1"
      PYTHONNODEBUGRANGES: "1"
      PYTHONPATH: sidecar
      MACOSX_DEPLOYMENT_TARGET: "11.0" # for what has no wheel for Intel
    steps:
      - uses: actions/checkout@v5
      # conda's Python has no Python.framework, whose links neither npm nor pip keeps, and runs on older systems.
      - uses: mamba-org/setup-micromamba@v3
        with: { environment-name: build, create-args: python=3.11 pip packaging openssl }
      - run: |
          python build/frozen_requirements.py darwin > needed.txt
          OPENSSL_DIR=$CONDA_PREFIX python -m pip install --no-deps --prefer-binary --require-hashes -r needed.txt
          python -m PyInstaller --noconfirm --workpath .cache/pyinstaller --distpath dist build/kukuri-sidecar.spec
          python build/smoke.py dist/kukuri-sidecar/kukuri-sidecar
          python build/packages.py dist/packages dist/kukuri-sidecar --archive
          python -m pip install --no-index dist/packages/*.whl
          kukuri-sidecar --selftest
      - name: Meet on the real internet
        continue-on-error: true
        timeout-minutes: 5
        run: kukuri-sidecar doctor --meet --report
      - uses: actions/upload-artifact@v6
        with: { name: "${{ matrix.name }}", path: dist/packages/ }

  windows-tries:
    needs: linux-and-windows
    runs-on: windows-2025
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.11" }
      - uses: actions/download-artifact@v7
        with: { name: linux-and-windows, path: packages }
      - run: |
          npm=$(node -p 'path.resolve(process.execPath, "../node_modules/npm/bin/npm-cli.js")')
          python tests/packages/install_on_windows.py packages "$(node -p process.execPath)" "$npm"
      - name: Meet on the real internet
        continue-on-error: true
        timeout-minutes: 5
        run: |
          python -m pip install --no-index packages/*-win_amd64.whl
          kukuri-sidecar doctor --meet --report

  arm-tries:
    needs: linux-and-windows
    runs-on: ubuntu-24.04-arm
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with: { name: linux-and-windows, path: packages }
      - run: |
          tar -xf packages/*-aarch64-unknown-linux-gnu.tar.xz --strip-components=1
          python3 build/smoke.py ./kukuri-sidecar
      - name: Meet on the real internet
        continue-on-error: true
        timeout-minutes: 5
        run: ./kukuri-sidecar doctor --meet --report

  attest:
    if: github.event_name == 'push'
    needs: [linux-and-windows, macos, windows-tries, arm-tries]
    runs-on: ubuntu-24.04
    permissions: { contents: read, id-token: write, attestations: write }
    steps:
      - uses: actions/download-artifact@v7
        with: { path: packages }
      - uses: actions/attest-build-provenance@v3
        with: { subject-path: "packages/**/*.*" }
