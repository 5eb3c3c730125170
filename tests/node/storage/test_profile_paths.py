"""For any profile path that a host passes: only that folder is used, or a typed error is raised."""

from __future__ import annotations

import itertools
import os
import sys
from pathlib import Path

import pytest

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.profile import LOCK_FILE, Profile

NAMES = [
    *("..", "../..", "../outside", "a/../../outside", ".", "...", " ", "-rf", "~", "~root", "$HOME", "`id`"),
    *(
        "a\0b",
        "a\nb",
        "a\x1b[31m",
        "\ud800",
        "\u202etxt",
        "é",
        "e\u0301",
        "%2e%2e",
        "..%2f",
        "..\\..",
        "C:\\x",
    ),
    *(
        "\\\\server\\share",
        "//server/share",
        "CON",
        "nul",
        "com1.txt",
        "a:stream",
        "a::$DATA",
        "a.",
        "a " * 9,
    ),
    *(
        "x" * 255,
        "x" * 256,
        "x/" * 2_100,
        "link",
        "link/..",
        "dangling",
        "file",
        "file/below",
        "pipe",
        "loop",
    ),
]
ENDS = ["", "/", "//", "/.", "/inner/.."]


@pytest.mark.skipif(sys.platform == "win32", reason="POSIX paths")
def test_a_hostile_name_leads_nowhere_else(tmp_path: Path) -> None:
    root, elsewhere = tmp_path / "root" / "deep", tmp_path / "elsewhere"
    root.mkdir(parents=True)
    elsewhere.mkdir(mode=0o700)
    (root / "link").symlink_to(elsewhere)
    (root / "dangling").symlink_to(tmp_path / "nothing")
    (root / "loop").symlink_to(root / "loop")
    (root / "file").write_bytes(b"mine")
    os.mkfifo(root / "pipe")
    opened = 0
    for name, end in itertools.product(NAMES, ENDS):
        try:
            profile = Profile.open(Path(f"{root}/{name}{end}"))
        except StorageError:
            continue
        profile.close()
        opened += 1
        assert profile.path == Path(os.path.realpath(f"{root}/{name}{end}"))
        assert (profile.path / LOCK_FILE).is_file()
    assert 50 < opened < len(NAMES) * len(ENDS)
    assert not (tmp_path / "nothing").exists()
    assert (root / "file").read_bytes() == b"mine"
    files = {path.name for path in tmp_path.rglob("*") if path.is_file()}
    assert files == {LOCK_FILE, "file"}
