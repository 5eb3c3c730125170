#!/bin/sh
# audit.sh: check all dependencies for known vulnerabilities: pip-audit, npm audit, cargo audit. Needs the internet.
# A tool that cannot reach its database is listed at the end, and the exit code is 1 as for a vulnerability.
# ADVISORIES=FOLDER, a checkout of rustsec/advisory-db, saves cargo audit the download. Its warnings cause no failure:
# they are about unmaintained crates below the Rust peers, which only tests run.
set -u
cd "$(dirname "$0")/.."
tools=$PWD/.cache/audit
failed=0
unasked=
check() {
  lock=$1; shift
  echo "== $lock"
  said=$("$@" 2>&1) && { echo "$said"; return; }
  echo "$said"
  failed=1
  echo "$said" | grep -qE '[0-9]+ .*vulnerabilit|RUSTSEC-[0-9]' || unasked="$unasked $lock"
}

if ! [ -x "$tools/bin/pip-audit" ]; then
  "${PYTHON:-python3}" -m venv "$tools" && "$tools/bin/python" -m pip install --quiet pip-audit==2.10.1
fi
for lock in $(git ls-files '*requirements.lock'); do
  check "$lock" "$tools/bin/pip-audit" --strict --disable-pip --require-hashes -r "$lock"
done

for lock in $(git ls-files '*package-lock.json'); do
  check "$lock" npm audit --prefix "$(dirname "$lock")"
done

[ -x "$tools/bin/cargo-audit" ] || cargo install --quiet --locked --root "$tools" cargo-audit
for lock in $(git ls-files '*Cargo.lock'); do
  check "$lock" "$tools/bin/cargo-audit" audit --quiet --file "$lock" ${ADVISORIES:+--db "$ADVISORIES" --no-fetch}
done

if [ "$unasked" ]; then
  echo "== NOT ASKED, so nothing is known about:$unasked"
  echo "A newer release may mend a hole. These Python packages have one:"
  .venv/bin/python -m pip list --outdated --exclude pip --disable-pip-version-check
fi
exit $failed
