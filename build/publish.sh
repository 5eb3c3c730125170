#!/bin/sh
# publish.sh FROZEN_FOLDER...: pack the programs and upload the packages. npm and twine use their own logins.
# publish.sh --from FOLDER: upload the packages that the workflow has built instead.
set -eu
out=$PWD/dist/publish tools=.cache/twine
if [ "${1:-}" = --from ]; then
  .venv/bin/python build/collect_release.py "$out" "$2"
else
  .venv/bin/python build/packages.py "$out" "$@" --registry
fi
.venv/bin/python -m venv $tools
$tools/bin/python -m pip install --quiet --disable-pip-version-check twine==7.0.0
$tools/bin/twine check --strict "$out"/*.whl
# The platform packages go first, because the client depends on them.
for package in "$out"/kukuri-sidecar-[a-z]*.tgz "$out"/kukuri-sidecar-[0-9]*.tgz "$out"/tauri-*.tgz; do
  npm publish "$package"
done
$tools/bin/twine upload "$out"/*.whl
