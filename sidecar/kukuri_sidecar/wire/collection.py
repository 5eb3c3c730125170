"""Collections of iroh-blobs: a sequence of hashes, whose first names a list of names (docs/wire/blobs.md)."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Sequence

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.ids import ID_BYTES
from kukuri_sidecar.wire.postcard import encode_bytes, encode_varint, read_str, read_varint

MAX_ENTRIES = 50_000  # Files and subfolders together. Checking that many names takes 15 MB.
MAX_HASHES_BYTES = (MAX_ENTRIES + 1) * ID_BYTES
MAX_NAMES_BYTES = 4 << 20
MAX_PART_BYTES = 255  # what most file systems allow
MAX_DEPTH = 64

_HEADER = b"CollectionV0."
_UNDECODED = re.compile("[\ud800-\udfff]")
_FORBIDDEN = re.compile(r"[\x00-\x1f\x7f-\x9f\\:]")
# Windows takes these for devices in every folder, whatever their extension.
_DEVICE = re.compile(r"(con|prn|aux|nul|conin\$|conout\$|(com|lpt)[0-9¹²³]) *(\.|$)", re.IGNORECASE)


def encode_names(names: Sequence[str]) -> bytes:
    """Return the blob of names."""
    return _HEADER + encode_varint(len(names)) + b"".join(encode_bytes(name.encode()) for name in names)


def count_files(hashes_bytes: int) -> int:
    """Return the number of files of a collection, given the size of its hashes. Raises DecodeError."""
    if not hashes_bytes or hashes_bytes % ID_BYTES:
        raise DecodeError("collection", hashes_bytes, "it is no sequence of hashes")
    return hashes_bytes // ID_BYTES - 1


def decode_names(data: bytes, count: int) -> list[str]:
    """Parse the names of ``count`` files. Raises DecodeError. They are no paths until ``refusal`` is None."""
    if not data.startswith(_HEADER):
        raise DecodeError("collection", 0, "it has no list of names")
    names = []
    try:
        claimed, offset = read_varint(data, len(_HEADER))
        for _ in range(count if claimed == count else 0):
            name, offset = read_str(data, offset)
            names.append(name)
    except DecodeError as error:
        raise error.named("collection") from None
    if claimed != count or offset < len(data):
        raise DecodeError("collection", offset, "its names do not fit its files")
    return names


def refusal(names: Sequence[str]) -> tuple[str, str] | None:
    """Return the first name that is unsafe as a relative path on some system, and why."""
    seen: dict[tuple[int, str], tuple[int, str | None]] = {}  # by parent and folded part; a file has None
    for name in names:
        parts, parent = name.split("/", MAX_DEPTH), 0
        if len(parts) > MAX_DEPTH:
            return name, f"has more than {MAX_DEPTH} parts"
        for depth, part in enumerate(parts, 1):
            key, spelling = (parent, _folded(part)), part if depth < len(parts) else None
            if known := seen.get(key):
                if spelling is None or known[1] != spelling:
                    return name, "is the same as another, at least where case and normal form do not count"
            elif reason := _part_refusal(part):
                return name, reason
            elif len(seen) >= MAX_ENTRIES:
                return name, f"is beyond {MAX_ENTRIES} files and subfolders"
            parent, _ = seen.setdefault(key, (len(seen) + 1, spelling))
    return None


def top_name(names: Sequence[str]) -> str | None:
    """Return the first part that all names share: the name of the folder, or of the only file."""
    top = names[0].partition("/")[0] if names else None
    return top if all(name.partition("/")[0] == top for name in names) else None


def as_text(part: str) -> str:
    """Return a file name that UTF-8 can hold. Other bytes count as Latin-1, and its controls become %XX."""
    return _UNDECODED.sub(lambda found: _readable(ord(found[0])), part)


def _readable(surrogate: int) -> str:
    byte = surrogate - 0xDC00  # PEP 383
    return chr(byte) if 0xA0 <= byte <= 0xFF else f"%{byte if 0 <= byte <= 0xFF else surrogate:X}"


def _folded(part: str) -> str:
    if part.isascii():
        return part.lower()
    # NTFS compares in upper case, by which a dotless i equals i.
    return unicodedata.normalize("NFD", unicodedata.normalize("NFD", part).upper().casefold())


def _part_refusal(part: str) -> str | None:
    if not part or part.endswith((".", " ")):  # Windows drops dots and spaces at the end.
        return "has a part that is empty, or ends with a dot or a space"
    if _FORBIDDEN.search(part):
        return "has a backslash, a colon or a control character"
    if _DEVICE.match(part):
        return "is that of a device on Windows"
    if len(part.encode()) > MAX_PART_BYTES:
        return f"has a part of more than {MAX_PART_BYTES} bytes"
    return None
