# Runs the attacks and the fuzzers, and keeps their tables as artifacts (docs/robustness.md).
#
# NOT RUN YET: its first run also tests this file.
name: figures

on:
  workflow_dispatch:
  schedule:
    - cron: "17 3 * * 1"

permissions:
  contents: read

jobs:
  figures:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: fuzz, command: make fuzz SECONDS=60 }
          # Network namespaces need root; cargo finds its toolchain through HOME.
          - { name: adversary, command: 'sudo env "PATH=$PATH" "HOME=$HOME" make adversary' }
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.11" }
      - run: make setup PYTHON=python3.11
      - run: ${{ matrix.command }}
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.name }}
          include-hidden-files: true
          path: |
            .cache/*/figures.md
            tests/${{ matrix.name }}/crashes/
