#!/bin/sh
# publish.sh FROZEN_FOLDER...: pack the programs and upload the packages. npm and twine use their own logins.
set -eu
out=$PWD/dist/publish tools=.cache/twine
.venv/bin/python -m venv $tools
$tools/bin/python -m pip install --quiet --disable-pip-version-check twine==7.0.0
.venv/bin/python build/packages.py "$out" "$@" --registry
$tools/bin/twine check --strict "$out"/*.whl
# The platform packages go first, because the client depends on them.
for package in "$out"/kukuri-sidecar-[a-z]*.tgz "$out"/kukuri-sidecar-[0-9]*.tgz "$out"/tauri-*.tgz; do
  npm publish "$package"
done
$tools/bin/twine upload "$out"/*.whl
