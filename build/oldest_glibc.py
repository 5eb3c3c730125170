"""Print the glibc version that a frozen program needs; exit with 1 if it is newer than the second argument.

python build/oldest_glibc.py dist/linux-64/kukuri-sidecar 2.28
"""

import re
import sys
from pathlib import Path


def needs(folder: Path) -> dict[str, int]:
    """Return the newest glibc symbol version that each library and program needs: 17 is GLIBC_2.17."""
    binaries = {path: path.read_bytes() for path in sorted(folder.rglob("*")) if path.is_file()}
    return {
        str(path.relative_to(folder)): max(map(int, re.findall(rb"\0GLIBC_2\.(\d+)", data)), default=0)
        for path, data in binaries.items()
        if data.startswith(b"\x7fELF")
    }


if __name__ == "__main__":
    found, allowed = needs(Path(sys.argv[1])), int(sys.argv[2].partition(".")[2])
    newest = max(found.values())
    print(
        f"needs glibc 2.{newest}: {', '.join(name for name, version in found.items() if version == newest)}"
    )
    sys.exit(newest > allowed)
