#!/bin/sh
# board_test.sh PYTHON FROZEN_FOLDER: build the board from the packed packages in an empty project, and run its journey there.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export SCREENSHOTS="$PWD/.cache/board"
"$1" build/packages.py "$work/packages" "$2" --only-npm >/dev/null
mkdir "$work/board"
(cd host-example/board && cp -R ./*.json index.html vite.config.ts src test "$work/board")
cd "$work/board"
npm pkg delete dependencies.kukuri-sidecar # the link into this repository
npm install --prefer-offline --no-audit --no-fund --loglevel=error ../packages/kukuri-sidecar-*.tgz
npm run --silent build -- --logLevel warn
npm test --silent
