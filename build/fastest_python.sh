#!/bin/sh
# fastest_python.sh: print the fastest suitable python3 in PATH. The frozen program contains it.
# A Python built without optimisation, pyenv's default, takes 50 % longer for everything.
set -u
race='
import sys, time, venv, ensurepip
def lap():
    start, total = time.process_time(), {}
    for number in range(50_000): total[number & 63] = number + 1
    return time.process_time() - start
print(round(1e6 * min(lap() for _ in range(9))) if sys.version_info >= (3, 11) else 0)'
best='' least=0
IFS=:
for folder in $PATH; do
  time=$("$folder/python3" -c "$race" 2>/dev/null) || continue
  # A difference below 10 % may be chance, so the earlier one in PATH stays.
  [ "$time" -gt 0 ] && { [ -z "$best" ] || [ "$time" -lt $((least * 9 / 10)) ]; } && best=$folder/python3 least=$time
done
echo "${best:-python3}"
