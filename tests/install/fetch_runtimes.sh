#!/bin/sh
# fetch_runtimes.sh FOLDER: fetch the oldest and the newest supported Node and Python into FOLDER/{oldest,newest}/bin.
set -eu
build/need.sh conda node
echo "fetching the oldest and the newest Node and Python into $1 (once) ..."
python=$PWD/.venv/bin/python lock=$PWD/requirements.lock
rm -rf "$1"
mkdir -p "$1"
cd "$1"
create() {
  "$(command -v micromamba || command -v mamba || command -v conda)" create --yes --quiet \
    --override-channels --channel conda-forge --prefix "$@" >/dev/null
}
download() { "$python" -m pip download --quiet --disable-pip-version-check --no-deps --dest wheels "$@"; }

create "$PWD/newest" python=3.15.1 nodejs=26.10.0
create "$PWD/oldest" python=3.9.23
node=$(npm pack --silent "node-linux-$(node -p process.arch)@20.3.0")
tar -xzf "$node" -C oldest --strip-components=1 package/bin/node
rm "$node"

# With these files a fresh clone sets itself up offline.
download --require-hashes --prefer-binary --use-pep517 --requirement "$lock"
# The async client needs these on Python 3.9, which the versions in the lock file do not support.
download --python-version 3.9 anyio==4.12.1 exceptiongroup==1.3.1 idna==3.11 typing-extensions==4.15.0 wheel==0.48.0
