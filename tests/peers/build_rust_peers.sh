#!/bin/sh
# Build the real Rust peers into a target folder outside the tree; prints the folder of the programs.
#   tests/peers/build_rust_peers.sh [--release]
# A cold build takes minutes, a warm one seconds. CARGO_TARGET_DIR and CARGO_BUILD_JOBS are respected.
set -eu

if ! command -v cargo >/dev/null 2>&1; then
    echo "cargo not found: the interop tests need the real Rust peer." >&2
    echo "Install Rust 1.91 or later (https://rustup.rs) and run this script again." >&2
    exit 1
fi

here=$(cd "$(dirname "$0")" && pwd)
CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/kukuri-sidecar/cargo-target}
export CARGO_TARGET_DIR

build() { cargo build --locked --quiet --manifest-path "$here/Cargo.toml" "$@"; }

if [ "${1:-}" = --release ]; then # only the peer that is measured beside the sidecar
    build --release --package iroh-peer
    exit
fi

# Always all of them: cargo would build the dependencies again for the features of another selection.
build --bins -p dht-peer -p iroh-peer -p record-servers -p tracker-peer -p pinned-relay -p iroh-relay
echo "$CARGO_TARGET_DIR/debug"
