#!/bin/sh
# Build .deb packages of the example app, one for each way to bundle the sidecar: as a folder in the app's resources,
# and as a single file beside the app's program. Needs the app from `make app` and the single file from `make packages`.
set -eu
cd "$(dirname "$0")/../host-example/tauri"
out=../../dist/app
one_file=$(ls ../../dist/packages/kukuri-sidecar-*-linux-gnu)
mkdir -p "$out" src-tauri/binaries
cp "$one_file" "src-tauri/binaries/kanoko-sidecar-${one_file##*/kukuri-sidecar-}"

bundle() { # NAME [OPTIONS...]
    name=$1
    shift
    npx tauri bundle --bundles deb "$@"
    mv "$CARGO_TARGET_DIR"/release/bundle/deb/*.deb "$out/$name.deb"
}
bundle kanoko
bundle kanoko-one-file --config src-tauri/tauri.one-file.conf.json
ls -l "$out"
