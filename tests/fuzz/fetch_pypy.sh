#!/bin/sh
# fetch_pypy.sh FOLDER: unpack Debian's PyPy to FOLDER/pypy3 without installing it. Prints the reason of a failure.
set -eu
suite=trixie # its PyPy supports Python 3.11, like our code
keys=/usr/share/keyrings/debian-archive-keyring.gpg
if ! command -v apt-get >/dev/null || [ ! -e $keys ]; then
  echo "no PyPy for fuzzing: that needs a Debian" >&2
  exit 1
fi
mkdir -p "$1/apt/lists/partial" "$1/apt/archives/partial"
cd "$1"
echo "deb [signed-by=$keys] http://deb.debian.org/debian $suite main" >apt/sources
# The release may differ from this machine's, so apt uses a separate, empty state.
apt() {
  apt-get -qq -o Dir::State="$PWD/apt" -o Dir::State::Status=/dev/null -o Dir::Cache="$PWD/apt" \
    -o Dir::Etc::SourceList="$PWD/apt/sources" -o Dir::Etc::SourceParts=/dev/null "$@" 2>apt/log
}
apt update && apt --yes --no-install-recommends --download-only install pypy3 >apt/plan || {
  echo "no PyPy for fuzzing: $(tail -n 1 apt/log)" >&2
  exit 1
}
for package in apt/archives/*.deb; do dpkg-deb -x "$package" .; done
rm -r apt
# PyPy uses the libc of its own release, which needs the matching loader.
cat >pypy3 <<'END'
#!/bin/sh
root=$(dirname "$0")
exec "$root"/usr/lib*/ld-linux-*.so.* --library-path "$(echo "$root"/usr/lib/*-linux-gnu)" \
  --argv0 "$root/usr/bin/pypy3" "$root/usr/bin/pypy3" "$@"
END
chmod +x pypy3
./pypy3 -c "" || {
  rm pypy3
  echo "no PyPy for fuzzing: it does not start here" >&2
  exit 1
}
