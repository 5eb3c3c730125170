"""Modules of the standard library that only some builds of Python can do without."""

import subprocess
import sys

# Each module with what must work in its absence.
USES = {
    # Python's own hashes need less memory than OpenSSL's, but RHEL's Python is built without most of them.
    "_hashlib": "import hashlib, hmac; [hashlib.new(one) for one in hashlib.algorithms_guaranteed]",
    "_uuid": "import uuid; uuid.uuid4()",
    "_pydecimal": "import decimal",  # A Python without libmpdec has only this one.
    "bz2": "import shutil, tarfile, zipfile",
    "lzma": "import shutil, tarfile, zipfile",
}


def unneeded(python: str = sys.executable) -> list[str]:
    """Return those without which this Python has just worked."""
    return [module for module, use in USES.items() if _works_without(python, module, use)]


def _works_without(python: str, module: str, use: str) -> bool:
    code = f"import sys; sys.modules[{module!r}] = None; {use}"
    return subprocess.run([python, "-S", "-c", code], input=b"", capture_output=True).returncode == 0
