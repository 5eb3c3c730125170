#!/usr/bin/env bash
# freeze_with.sh VERSION [TARGET]: run `make binary`, which ends with the self-test, in a copy of the work tree with conda-forge's Python.
# As in RHEL's Python, only OpenSSL has MD5 and SHA there, so the build must keep `_hashlib`.
set -euo pipefail
cd "$(dirname "$0")/.."
build/need.sh conda
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
"$(command -v micromamba || command -v mamba || command -v conda)" create --yes --quiet \
  --prefix "$scratch/python" --override-channels --channel conda-forge "python=$1" >/dev/null
rm "$scratch"/python/lib/python"$1"/lib-dynload/_{md5,sha}*.so
git init --quiet "$scratch/clone"
git ls-files -z ':!tests' | tar --null -T - -cf - | tar -xf - -C "$scratch/clone"
make --no-print-directory -C "$scratch/clone" "${2:-binary}" PYTHON="$scratch/python/bin/python3"
echo "frozen with $("$scratch/clone/.venv/bin/python" --version), and the self-test passes"
