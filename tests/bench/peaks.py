"""`make bench-peaks`: only the peaks of memory of one frozen program, with an https relay connected. Linux.

    make bench-peaks [ARGS="--only history connected --seconds 20"]
    make bench-peaks ARGS=--release

The loads are those of `make bench-check`. It fails if a peak is over its budget, or a message is lost.
"""

from __future__ import annotations

import argparse
import sys
from itertools import chain
from pathlib import Path

import builds
import signed
import sixty
from compare import BINARY, machine
from sixty_host import Version
from sixty_profiles import SIZES

from peers import released

PARTS = (*signed.WITH_GOALS, *sixty.USES)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    add = parser.add_argument
    add("--binary", type=Path, default=BINARY, help="the frozen program")
    add("--release", action="store_true", help="measure the last release instead, frozen in the same way")
    add("--only", nargs="+", choices=PARTS, default=PARTS)
    add("--seconds", type=float, default=signed.SECONDS, help="of each run of messages")
    add("--size", choices=SIZES, default="small", help="of the profile with sixty groups")
    arguments = parser.parse_args()
    name, binary = "frozen", arguments.binary.resolve()
    if not binary.is_file():
        parser.error(f"there is no program at {binary}")
    if arguments.release:
        name, binary = released.LAST_VERSION, released.binary(builds.is_shipped(binary))
    print(machine(), builds.described(binary), sep="\n", flush=True)
    fails = False
    for row in chain(
        signed.peaks(binary, arguments.only, arguments.seconds),
        sixty.peaks(Version(name, [str(binary)], binary.parent), arguments.size, arguments.only),
    ):
        print(row, flush=True)
        fails |= row.fails
    return int(fails)


if __name__ == "__main__":
    sys.exit(main())
