"""What a storage key adds to a start: opens and loads one profile in turns, plain and sealed.

PYTHONPATH=sidecar:tests python -m bench.sealed_start
"""

import os
import shutil
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path
from statistics import median

import anyio

from kukuri_sidecar.assembly.startup import NodeOptions, begin, open_profile
from peers.sidecar import LOOPBACK, node

GROUPS, ROUNDS, BUDGET_MS = 60, 31, 20


async def fill(folder):
    async with node(data_dir=str(folder)) as host:
        for number in range(GROUPS):
            await host.call("group.create", name=f"group {number}")


def load_ms(folder, key):
    options, began = NodeOptions(data_dir=folder, storage_key=key, config=LOOPBACK), time.perf_counter()
    with closing(open_profile(options)) as profile:
        assert len(begin(options, profile).topics) == GROUPS
    return 1000 * (time.perf_counter() - began)


def main():
    with tempfile.TemporaryDirectory() as scratch:
        plain, sealed, key = Path(scratch, "plain"), Path(scratch, "sealed"), os.urandom(32)
        anyio.run(fill, plain)
        shutil.copytree(plain, sealed)
        load_ms(plain, None)
        first = load_ms(sealed, key) - load_ms(plain, None)
        added = median(load_ms(sealed, key) - load_ms(plain, None) for _ in range(ROUNDS))
    print(f"sealing adds {added:.1f} ms to a start (budget {BUDGET_MS}), and {first:.1f} ms to the first")
    return int(added > BUDGET_MS)


if __name__ == "__main__":
    sys.exit(main())
