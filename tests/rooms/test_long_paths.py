"""The spelling of long paths on Windows."""

import pytest

from kukuri_sidecar.rooms.blobs import long_paths
from kukuri_sidecar.rooms.blobs.long_paths import LONG_CHARS, extended, is_same, shown

LONG = "a" * LONG_CHARS


@pytest.fixture(autouse=True)
def windows(monkeypatch):
    monkeypatch.setattr(long_paths, "_IS_WINDOWS", True)


@pytest.mark.parametrize("chars", [LONG_CHARS - 1, LONG_CHARS, LONG_CHARS + 1])
def test_only_a_long_path_gets_the_prefix(chars):
    path = "C:\\🌹".ljust(chars - 1, "a")  # Windows counts the rose twice.
    assert extended(path) == ("\\\\?\\" if chars >= LONG_CHARS else "") + path
    assert extended(path, 1) != path


@pytest.mark.parametrize(
    ("given", "opened", "told"),
    [
        ("C:/x/../y/", "\\\\?\\C:\\y\\", "C:\\y\\"),
        ("\\\\nas\\home\\", "\\\\?\\UNC\\nas\\home\\", "\\\\nas\\home\\"),
        ("\\\\?\\C:\\", "\\\\?\\C:\\", "C:\\"),
        ("\\\\?\\Volume{1}\\",) * 3,
    ],
)
def test_the_prefix_is_added_once_and_not_shown(given, opened, told):
    assert (extended(given + LONG), shown(opened + LONG)) == (opened + LONG, told + LONG)
    assert is_same(opened + LONG, told + LONG)
