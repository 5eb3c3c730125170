#!/bin/sh
# need.sh TOOL...: report tools that are missing or too old, and how to install them. Prints nothing when all are found.
# Tools: python freezer cryptography cc node npm vite cargo links webkit display chromium programs conda qemu wine
set -u
missing=0 debian= python=${PYTHON:-python3}
say() { printf 'missing: %s\n  get it: %s\n' "$1" "$2" >&2; missing=1; }

python_ok() { "$1" -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; }
# Debian and conda link Python statically, and PyInstaller then looks for the library in these folders.
libpython_ok() {
  "$1" -c '
import pathlib, sys, sysconfig
lib, arch = (sysconfig.get_config_var(name) or "" for name in ("LIBDIR", "MULTIARCH"))
folders = (pathlib.Path(lib), pathlib.Path(lib, arch), pathlib.Path(sys.base_prefix, "lib"))
sys.exit(not any(file.exists() for folder in folders for file in folder.glob("libpython3.%d*.so*" % sys.version_info[1])))' 2>/dev/null
}
# say_debian WHAT HOW PACKAGES: also name the packages in one command at the end.
say_debian() { say "$1" "$2"; debian="$debian $3"; }

has() { for program in "$@"; do command -v "$program" >/dev/null || return 1; done; }
webkit_packages="libwebkit2gtk-4.1-dev librsvg2-dev pkg-config"
webkit_ok() { pkg-config --exists webkit2gtk-4.1 librsvg-2.0 2>/dev/null; }
display_packages="webkit2gtk-driver xvfb xdotool"
display_ok() { has WebKitWebDriver Xvfb xdotool; }
# Single tests run these, and skip without them.
programs_packages="curl dbus gcc libc6-dev git gnome-keyring iproute2 mount openssh-client openssl procps systemd util-linux xz-utils"
programs_ok() { has cc curl dbus-daemon dbus-send git gnome-keyring-daemon ip mount nsenter openssl prlimit ps setpriv ssh ssh-keygen systemd-analyze unshare xz; }
wine_packages="wine wine64 gcc-mingw-w64-x86-64-win32"
wine_ok() { { command -v wineboot && command -v x86_64-w64-mingw32-gcc; } >/dev/null; }
# As root, for example in a container, install them without asking.
install() {
  [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null || return 1
  echo "installing $* ..."
  { apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "$@"; } >/dev/null
}

for tool in "$@"; do
  case $tool in
    python)
      python_ok "$python" || say_debian "Python 3.11 or newer with venv ($python is not)" \
        "https://www.python.org/downloads, or your package manager; or name one: make PYTHON=python3.12" "python3 python3-venv" ;;
    freezer)
      [ "$(uname)" = Linux ] || continue
      libpython_ok "$python" || say_debian "the shared library of $python, which goes into the program" \
        "your package manager, or a Python built with --enable-shared" libpython3-dev
      { command -v objdump && command -v objcopy && command -v strip; } >/dev/null ||
        say_debian "objdump, objcopy and strip, for PyInstaller" "binutils, from your package manager" binutils ;;
    cryptography)
      [ "$(uname -sm)" = "Darwin x86_64" ] || continue
      { cargo --version && { [ -d "${OPENSSL_DIR:-/usr/local/opt/openssl@3}" ] || pkg-config --exists openssl; }; } >/dev/null 2>&1 ||
        say "Rust and OpenSSL 3, to compile cryptography, which has no wheel for an Intel Mac" \
          "brew install rust openssl@3; or https://rustup.rs, and name an OpenSSL with OPENSSL_DIR" ;;
    cc)
      command -v cc >/dev/null || say_debian "a C compiler" "your package manager" gcc ;;
    npm)
      command -v npm >/dev/null || say "npm" "it comes with the Node.js of https://nodejs.org; Debian's has it in the package npm" ;;
    node)
      major=$(node --version 2>/dev/null | sed 's/^v\([0-9]*\).*/\1/')
      [ "${major:-0}" -ge 20 ] || say "Node.js 20 or newer (found: ${major:-none})" "https://nodejs.org, or your package manager" ;;
    vite)
      case $(node --version 2>/dev/null) in v20.[0-9].* | v20.1[0-8].* | v21.* | v22.[0-9].* | v22.1[01].*)
        say "Node.js 20.19, 22.12 or newer, for Vite (found: $(node --version))" "https://nodejs.org, or your package manager" ;;
      esac ;;
    cargo)
      cargo --version >/dev/null 2>&1 || say "cargo (Rust 1.92 or newer), for Tauri and the real iroh peers" "https://rustup.rs" ;;
    links)
      [ -L "$(dirname "$0")/../packages/node/schema.d.ts" ] || say "symbolic links, which this clone has as plain files" \
        "clone again with: git clone -c core.symlinks=true (on Windows, switch on Developer Mode first)" ;;
    programs)
      # shellcheck disable=SC2086
      programs_ok || install $programs_packages && programs_ok || say "system programs that tests run" \
        "Debian, Ubuntu: sudo apt-get install $programs_packages" ;;
    display)
      # shellcheck disable=SC2086
      display_ok || install $display_packages && display_ok || say "WebKitGTK's WebDriver, Xvfb and xdotool, to test windows (Linux only)" \
        "Debian, Ubuntu: sudo apt-get install $display_packages" ;;
    webkit)
      [ "$(uname)" = Linux ] || continue # macOS and Windows come with a web view
      # shellcheck disable=SC2086
      webkit_ok || install $webkit_packages && webkit_ok || say "WebKitGTK 4.1 to build with" \
        "Debian, Ubuntu: sudo apt-get install $webkit_packages; others: https://tauri.app/start/prerequisites" ;;
    chromium)
      command -v "${CHROMIUM:-chromium}" >/dev/null || install chromium || say "Chromium, to test pages" \
        "Debian: sudo apt-get install chromium; or name one: make CHROMIUM=google-chrome" ;;
    conda)
      { command -v micromamba || command -v mamba || command -v conda; } >/dev/null || say "micromamba, mamba or conda, for a Python that runs on old systems" \
        "https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html" ;;
    qemu)
      command -v qemu-aarch64-static >/dev/null || say "qemu-aarch64-static, to run programs for arm64" \
        "Debian, Ubuntu: sudo apt-get install qemu-user-static" ;;
    wine)
      # shellcheck disable=SC2086
      wine_ok || install $wine_packages && wine_ok || say "Wine and MinGW, to run programs for Windows" \
        "Debian, Ubuntu: sudo apt-get install $wine_packages" ;;
    *) say "$tool" "?" ;;
  esac
done
[ -z "$debian" ] || echo "On Debian and Ubuntu: sudo apt-get install$debian" >&2
exit $missing
