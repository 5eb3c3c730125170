#!/usr/bin/env bash
# freeze_for.sh PLATFORM: build the program for linux-64, linux-aarch64 or win-64 in dist/PLATFORM/kukuri-sidecar.
# dist/PLATFORM/start runs it on this machine.
set -euo pipefail
platform=$1
cd "$(dirname "$0")/.."
python=$PWD/.cache/python/$platform work=.cache/pyinstaller-$platform
[ "$python/run" -nt requirements.lock ] && [ "$python/run" -nt build/python_for.sh ] || build/python_for.sh "$platform" "$python"

executable=$python/bin/python3.11 program=kukuri-sidecar
if [ "$platform" = win-64 ]; then
  executable=$python/python.exe program=kukuri-sidecar.exe
  windows_path=Z:${python//\//\\}
  export WINEPATH="$windows_path\\Library\\bin;$windows_path"
fi
rm -rf "$work" "dist/$platform"
# `ldd` and `strip` for this platform come with its Python. Wine needs a pipe for stderr.
PATH=$python/bin:$PATH PYTHONHASHSEED=1 PYTHONNODEBUGRANGES=1 PYINSTALLER_CONFIG_DIR=$work "$python/run" "$executable" -m PyInstaller \
  --noconfirm --log-level ERROR --workpath "$work" --distpath "dist/$platform" build/kukuri-sidecar.spec 2>&1 | cat >&2
if [ "$platform" != win-64 ]; then
  .venv/bin/python build/oldest_glibc.py "dist/$platform/kukuri-sidecar" 2.28
fi

printf '#!/bin/sh\nexec "%s" "%s" "$@"\n' "$python/run" "$PWD/dist/$platform/kukuri-sidecar/$program" > "dist/$platform/start"
chmod +x "dist/$platform/start"
