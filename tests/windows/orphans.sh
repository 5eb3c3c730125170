#!/usr/bin/env bash
# orphans.sh COUNT: run tests/peers/orphans.py on dist/win-64 with a Python for Windows, so that the hosts are Windows processes.
set -euo pipefail
cd "$(dirname "$0")/../.."
windows=.cache/python/win-64
# Wine needs a pipe for stderr.
"$windows/run" "$windows/python.exe" tests/peers/orphans.py "$1" dist/win-64/kukuri-sidecar/kukuri-sidecar.exe </dev/null 2>&1 | cat
