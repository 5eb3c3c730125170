#!/usr/bin/env bash
# python_for.sh PLATFORM FOLDER: install Python 3.11 and the frozen program's requirements for linux-64, linux-aarch64
# or win-64. Runs on any Linux. The Python for Linux works with every glibc since 2.17, of 2012.
# FOLDER/run PROGRAM [ARGUMENT...] starts a program of that platform on this machine, through qemu or Wine if necessary.
set -euo pipefail
platform=$1 folder=$2
cd "$(dirname "$0")/.."
site=lib/python3.11/site-packages system=linux
case $platform in
  linux-64) wheels=manylinux2014_x86_64 tools=(binutils) emulator=() ;;
  linux-aarch64) wheels=manylinux2014_aarch64 tools=(binutils sysroot_linux-aarch64=2.28) emulator=(qemu) ;;
  win-64) wheels=win_amd64 tools=() emulator=(wine) site=Lib/site-packages system=win32 ;;
  *) echo "python_for.sh: linux-64, linux-aarch64 or win-64, not $platform" >&2; exit 2 ;;
esac
build/need.sh conda "${emulator[@]}"

rm -rf "$folder"
mkdir -p "$folder"
folder=$(cd "$folder" && pwd)
"$(command -v micromamba || command -v mamba || command -v conda)" create --yes --quiet --platform "$platform" \
  --prefix "$folder" --override-channels --channel conda-forge python=3.11 "${tools[@]}" >/dev/null
rm -r "${folder:?}/$site" # pip and setuptools; the lock file has its own

.venv/bin/python build/frozen_requirements.py "$system" > "$folder/requirements.txt"
.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --use-pep517 --no-compile --require-hashes \
  --target "$folder/$site" --platform "$wheels" --python-version 3.11 --implementation cp --abi cp311 --abi abi3 --abi none \
  --requirement "$folder/requirements.txt"

cp "build/run/$platform" "$folder/run"
if [ "$platform" = linux-aarch64 ]; then
  cp -L "$folder/lib/libz.so.1" "$folder"/*/sysroot/lib64/ # part of every Linux; PyInstaller's bootloader needs it
fi
if [ "$platform" != win-64 ]; then
  cp build/run/ldd "$folder/bin/"
else
  "$folder/run" wineboot --init >/dev/null 2>&1
  "$folder/run" winecfg /v win10 >/dev/null 2>&1
  x86_64-w64-mingw32-gcc -shared -O1 -o "$folder/wine/drive_c/windows/system32/bcryptprimitives.dll" build/run/processprng.c -ladvapi32
fi
