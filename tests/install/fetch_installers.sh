#!/bin/sh
# fetch_installers.sh FOLDER: fetch Yarn, TypeScript, the guides' libraries and the wheels that let pip install this repository offline.
set -eu
build/need.sh node
echo "fetching Yarn, TypeScript and wheels into $1 (once) ..."
rm -rf "$1"
mkdir -p "$1"
cp tests/install/tools/package*.json "$1"
(cd "$1" && npm ci --no-audit --no-fund --ignore-scripts --loglevel=error)
.venv/bin/python build/frozen_requirements.py linux >"$1/program.txt"
for requirements in "$1/program.txt" tests/install/tools/requirements.lock; do
  .venv/bin/python -m pip wheel --quiet --disable-pip-version-check --no-deps --require-hashes --prefer-binary \
    --use-pep517 --wheel-dir "$1/wheels" --requirement "$requirements"
done
.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-index --find-links "$1/wheels" --target "$1/uv" uv
.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --require-hashes --target "$1/keyring" \
  --requirement tests/install/tools/keyring.lock
.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --require-hashes --target "$1/fractional-indexing" \
  --requirement tests/install/tools/fractional-indexing.lock
