"""Which folder an application gets, which folders may be typed, and disks without modes."""

import errno
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from e2e.hosts import refused
from kits.needs import do_without, require
from kits.terminal_kit import ENV, PATIENCE_S
from kukuri_sidecar.errors import ProfileInUse
from kukuri_sidecar.node.storage.identity import from_profile
from kukuri_sidecar.node.storage.location import folder_name, open_default, why_no_profile
from kukuri_sidecar.node.storage.profile import Profile
from peers.sidecar import LOOPBACK, ROOT, Json, Sidecar, command, named, sidecar

pytestmark = pytest.mark.anyio

# Key: a client name. Value: the readable part of its folder's name.
NAMES = {
    "garden": "garden",
    "Garden": "garden",
    "garden.": "garden",
    "garden ": "garden",
    "../garden": "garden",
    "@scope/garden": "scope-garden",
    "C:\\garden": "c-garden",
    "..": "app",
    "CON": "con",
    "nul.txt": "nul-txt",
    "a\0\n*?": "a",
    "\u671d\u30e9\u30f3": "app",
    "\u304c": "app",
    "\u304b\u3099": "app",
    "\U0001fa77" * 64: "app",
    **{"a" * length: "a" * min(length, 24) for length in (23, 24, 25, 64)},
}
OLD, NEW = "kukuri-sidecar", "kukuri-sidecar-apps"


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture
def account(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The user's data directory, for this process and its children."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    monkeypatch.setenv("WIN_PD_OVERRIDE_LOCAL_APPDATA", named(tmp_path))
    return tmp_path


def fill(folder: Path, names: str) -> None:
    for name in names.split():
        folder.mkdir(exist_ok=True)
        (folder / name).touch()


async def start(host: Sidecar, name: str, **options: object) -> Json:
    return await host.initialize(data_dir=None, client={"name": name}, **options)


def test_folder_names_never_change() -> None:
    assert folder_name("garden") == "garden-69944365a994fe97"
    for name, readable in NAMES.items():
        assert re.fullmatch(f"{readable}-[0-9a-f]{{16}}", folder_name(name))


async def test_every_name_gets_a_folder_of_its_own(account: Path) -> None:
    # The profile is opened before the configuration is refused, so one process can try every name.
    config = LOOPBACK | {"max_peers": -1}
    async with sidecar() as host:
        for name in NAMES:
            await refused(
                host, "invalid_config", "initialize", api_version=1, client={"name": name}, config=config
            )
    assert sorted(os.listdir(account / NEW)) == sorted(map(folder_name, NAMES))


@pytest.mark.parametrize(
    ("files", "starts"),  # Each start is: the client name, whether it supplies a key, the folder it gets.
    [
        ("", [("a", True, None), ("", True, None), ("a", False, NEW), ("", False, OLD), ("b", False, NEW)]),
        ("identity.json", [("k", True, None), ("a", False, OLD), ("b", False, NEW), ("", False, NEW)]),
        ("identity.json topics.json", [("", False, OLD), ("a", False, NEW), ("", True, None)]),
        ("topics.json", [("a", False, NEW), ("k", True, OLD), ("other", True, None)]),
        ("config.json", [("a", False, OLD), ("b", False, NEW)]),
    ],
)
def test_who_keeps_the_legacy_folder(
    account: Path, files: str, starts: list[tuple[str, bool, str | None]]
) -> None:
    fill(account / OLD, files)
    for name, has_key, expected in starts + starts[::-1]:
        if profile := open_default(name, has_key=has_key):
            profile.close()
        assert (profile and profile.path.relative_to(account).parts[0]) == expected


def test_a_legacy_folder_in_use_is_not_claimed(account: Path) -> None:
    fill(account / OLD, "identity.json")
    with closing(Profile.open(account / OLD)), pytest.raises(ProfileInUse):
        open_default("garden", has_key=False)
    assert sorted(os.listdir(account / OLD)) == ["identity.json", "lock"]


@pytest.mark.parametrize("origin", ["created", "loaded"], ids=["new account", "legacy profile"])
@pytest.mark.long
async def test_two_applications_on_one_account(account: Path, origin: str) -> None:
    if origin == "loaded":
        with closing(Profile.open(account / OLD)) as profile:
            from_profile(profile)
    async with sidecar() as one, sidecar() as other:
        first, second = await start(one, "garden"), await start(other, "Garden")
        assert (first["identity"], second["identity"]) == (origin, "created")
        await one.call("topic.join", topic="roses", remember=True)
        await one.call("shutdown", deadline_ms=5_000)
    async with sidecar() as one, sidecar() as other:
        for host, name, before, topics in ((other, "Garden", second, 0), (one, "garden", first, 1)):
            answer = await start(host, name)
            assert (answer["endpoint_id"], answer["restored_topics"]) == (before["endpoint_id"], topics)


async def test_a_key_alone_writes_nothing(account: Path) -> None:
    async with sidecar() as host:
        assert (await start(host, "garden", secret_key_hex="11" * 32))["identity"] == "host"
        await host.call("topic.join", topic="roses", remember=True, mode="signed", history={})
    assert not {OLD, NEW} & set(os.listdir(account))


async def test_a_folder_of_the_application_keeps_its_files_and_mode(tmp_path: Path) -> None:
    (tmp_path / "Cookies").write_bytes(b"theirs")
    os.chmod(tmp_path, 0o2740)
    async with sidecar() as host:
        assert (await host.initialize(data_dir=str(tmp_path)))["warnings"] == []
    assert (os.stat(tmp_path).st_mode & 0o7777, (tmp_path / "Cookies").read_bytes()) == (0o2740, b"theirs")


@pytest.mark.skipif(os.name == "nt", reason="Windows has no such modes")
def test_a_folder_that_everybody_can_write_causes_a_warning(tmp_path: Path) -> None:
    tmp_path.chmod(0o777)
    with closing(Profile.open(tmp_path)) as profile:
        assert ["chmod o-w" in warning for warning in profile.exposure()] == [True]


@pytest.mark.parametrize(
    ("files", "named"),
    [
        ("", None),
        (".DS_Store desktop.ini lost+found", None),
        ("config.json", None),
        ("identity.json peers.json.2.corrupt", None),
        ("lock identity.json Cookies", None),
        ("lock topics.json Cookies", None),
        (".git", ".git"),
        ("config.json main.js", "main.js"),
        ("lock notes.txt", "notes.txt"),
    ],
)
def test_a_typed_folder_must_be_empty_or_a_profile(tmp_path: Path, files: str, named: str | None) -> None:
    fill(tmp_path / "typed", files)
    reason = why_no_profile(tmp_path / "typed")
    assert (reason and reason.split("'")[1]) == named


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("chat x --data-dir=.", b"notes.txt"),
        ("doctor --data-dir=.", b"notes.txt"),
        ("watch --data-dir=", b"is empty"),
    ],
)
def test_the_commands_leave_a_foreign_folder_alone(tmp_path: Path, words: str, cause: bytes) -> None:
    fill(tmp_path, "notes.txt")
    tmp_path.chmod(0o775)
    line = [*command(), *words.split()]
    result = subprocess.run(line, cwd=tmp_path, env=ENV, input=b"", capture_output=True, timeout=PATIENCE_S)
    assert (result.returncode, [cause in error for error in result.stderr.splitlines()]) == (2, [True])
    assert (os.listdir(tmp_path), tmp_path.stat().st_mode & 0o777) == (["notes.txt"], 0o775)


@pytest.fixture
def ntfs(tmp_path: Path) -> Iterator[Path]:
    """A real NTFS disk on which every file has mode 0777 and belongs to another user."""
    require("root", "debian")
    debian, image, disk = ROOT / ".cache" / "debian", tmp_path / "image", tmp_path / "disk"
    env = {
        "PATH": ":".join([*map(str, debian.glob("**/*bin")), os.environ["PATH"]]),
        "LD_LIBRARY_PATH": ":".join(str(file.parent) for file in debian.glob("**/libntfs-3g.so*")),
    }
    disk.mkdir()
    image.write_bytes(bytes(4 << 20))
    try:
        for line in (["mkntfs", "-FQq", image], ["ntfs-3g", "-o", "uid=4242", image, disk]):
            subprocess.run(line, env=env, check=True, capture_output=True)
    except (FileNotFoundError, subprocess.CalledProcessError) as exc:
        do_without(f"mounting NTFS needs root, FUSE and ntfs-3g: {exc}")
    yield disk
    subprocess.run(["umount", "--lazy", disk], check=True)


@pytest.mark.long
async def test_a_profile_on_a_disk_without_modes_opens_again(ntfs: Path) -> None:
    for expected in (("created", 0), ("loaded", 1)):
        async with sidecar() as host:
            answer = await host.initialize(data_dir=str(ntfs / "profile"))
            assert (answer["identity"], answer["restored_topics"]) == expected
            await host.call("topic.join", topic="roses", remember=True)
            await host.call("shutdown", deadline_ms=5_000)
    with closing(Profile.open(ntfs / "profile")) as profile:
        assert ["no file modes" in warning for warning in profile.exposure()] == [True]


@pytest.mark.parametrize("code", [errno.EPERM, errno.ENOTSUP, errno.ENOSYS])
def test_a_disk_may_refuse_chmod(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int) -> None:
    for call in ("chmod", "fchmod"):
        monkeypatch.setattr(os, call, Mock(side_effect=OSError(code, os.strerror(code))), raising=False)
    with closing(Profile.open(tmp_path / "profile")) as profile:
        assert [from_profile(profile)[1] for _ in range(2)] == ["created", "loaded"]
