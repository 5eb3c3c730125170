#!/usr/bin/env bash
# freeze_with.sh VERSION: run `make binary`, which ends with the self-test, in a copy of the work tree with conda-forge's Python.
set -euo pipefail
cd "$(dirname "$0")/.."
build/need.sh conda
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
"$(command -v micromamba || command -v mamba || command -v conda)" create --yes --quiet \
  --prefix "$scratch/python" --override-channels --channel conda-forge "python=$1" >/dev/null
git init --quiet "$scratch/clone"
git ls-files -z ':!tests' | tar --null -T - -cf - | tar -xf - -C "$scratch/clone"
make --no-print-directory -C "$scratch/clone" binary PYTHON="$scratch/python/bin/python3"
echo "frozen with $("$scratch/clone/.venv/bin/python" --version), and the self-test passes"
