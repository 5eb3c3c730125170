#!/bin/sh
# fetch_debian.sh FOLDER: unpack Debian's miniupnpd, nft, ntfs-3g, sshd, promtool and two proxies there, not installed.
# Prints the reason of a failure.
set -eu
folder=$1
packages="miniupnpd-nftables nftables libnftables1 libnftnl11 libmnl0 libjansson4 libedit2 libbsd0 libmd0 libgmp10 libxtables12 ntfs-3g libntfs-3g89 tinyproxy-bin microsocks"
packages="$packages openssh-server libwrap0 libnsl2 libtirpc3 prometheus"
if ! command -v apt-get >/dev/null; then
  echo "no real router for the tests: that needs a Debian" >&2
  exit 1
fi
mkdir -p "$folder/packages/lists/partial"
cd "$folder/packages"
trap 'cd .. && rm -r packages' EXIT
# apt gets package lists and a cache of its own, and none of the hooks that would update the system's.
printf '#clear APT::Update::%s;\n' Pre-Invoke Post-Invoke Post-Invoke-Success >apt.conf
apt() { apt-get -qq -c apt.conf -o Dir::State::Lists="$PWD/lists" -o Dir::Cache="$PWD" -o Acquire::Languages=none "$@" 2>log; }
apt update || true # One broken source need not be the one that has our packages.
# shellcheck disable=SC2086
apt download $packages || {
  echo "no real router for the tests: $(tail -n 1 log)" >&2
  exit 1
}
for package in *.deb; do dpkg-deb -x "$package" ..; done
