#!/bin/sh
# fetch_debian.sh FOLDER: unpack Debian's miniupnpd, nft, ntfs-3g and two proxies there without installing.
# Prints the reason of a failure.
set -eu
folder=$1
packages="miniupnpd-nftables nftables libnftables1 libnftnl11 libmnl0 libjansson4 libedit2 libbsd0 libmd0 libgmp10 libxtables12 ntfs-3g libntfs-3g89 tinyproxy-bin microsocks"
if ! command -v apt-get >/dev/null || [ "$(id -u)" != 0 ]; then
  echo "no real router for the tests: that needs root and a Debian" >&2
  exit 1
fi
mkdir -p "$folder/packages"
cd "$folder/packages"
# shellcheck disable=SC2086
apt-get -qq download $packages 2>/dev/null || { apt-get -qq update && apt-get -qq download $packages 2>/dev/null; } || {
  echo "no real router for the tests: apt-get cannot download $packages" >&2
  exit 1
}
for package in *.deb; do dpkg-deb -x "$package" ..; done
cd ..
rm -r packages
