"""Configuration files as editors and shells save them: each is read correctly, or refused with the cause."""

import json
import os
import stat
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kukuri_sidecar.errors import InvalidConfig, StorageError
from kukuri_sidecar.node.config.file import CONFIG_FILE, MAX_CONFIG_BYTES, ConfigFile, read_bundle
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.storage.profile import Profile
from peers.sidecar import LOOPBACK, RpcError, node, sidecar

INTERFACE = "\u30a4\u30fc\u30b5 \u201c2\u201d, // \U0001f310"
TEXT = f'{{\n  "max_peers": 7,\n  "local": {{"interfaces": ["{INTERFACE}"]}}\n}}\n'


READ = {
    **{
        f"{encoding} {bom!a} {newline!a}": (bom + TEXT.replace("\n", newline)).encode(encoding)
        for encoding in ("utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be")
        for bom in ("", "\ufeff")
        for newline in ("\n", "\r\n", "\r")
    },
    "tabs and blank lines": ("\n\n" + TEXT.replace("  ", "\t") + " \n").encode(),
    "escapes": json.dumps(json.loads(TEXT)).encode(),
    "comment keys": ('{"//": "a", "//": "b",' + TEXT[1:]).encode(),
}

# Each row holds a file's text and the start of the error message after the file's name.
MISTAKES = [
    ("", ", line 1, column 1: not valid JSON"),
    ('{\n "a": 1\n "b": 2\n}', ", line 3, column 2: not valid JSON: Expecting ','"),
    ("{\n // off\n}", ", line 2, column 2: not valid JSON"),
    ('{"\u671d": 1 /* x */}', ", line 1, column 9: not valid JSON"),
    ("{\u201ca\u201d: 1}", ", line 1, column 2: not valid JSON: Expecting property name enclosed in double"),
    ('{"a": "C:\\Users"}', ", line 1, column 10: not valid JSON: Invalid \\escape"),
    ("{}\n{}", ", line 2, column 1: not valid JSON: Extra data"),
    ("\n[]", ": a JSON object in { } expected"),
    ("null", ": a JSON object in { } expected"),
    ('{"max_peers": NaN}', ": NaN is no JSON number"),
    ('{"max_peers": ' + "9" * 5000 + "}", ": "),
    ('{"_": "\\ud83d"}', ": not valid Unicode"),
    ('{"net": {},\n "net": {}}', ': "net" appears twice'),
    ('{"dht": {"mode": "auto", "mode": "client"}}', ': "mode" appears twice'),
    ('{"_":' + "[" * 100_000 + "]" * 100_000 + "}", ": maximum recursion depth"),
    ('{"enable_doh": false}', ": enable_doh: unknown field"),
    ('{"enable_dht": "false"}', ": enable_dht: true or false expected, not the string"),
    ('{"max_peers": 7.5}', ": max_peers: a whole number from 1 to 2048 expected, not 7.5"),
    ('{"dht": false}', ": dht: an object expected"),
    ('{"dns": {"servers": ["x"]}}', ": dns.servers[0]: an IP address and a port"),
    ('{"log": {"modules": ["net=loud"]}}', ": log.modules[0]: a string that matches"),
    (
        '{"rendezvous": {"schemes": ["announce", "dht"]}}',
        ": rendezvous.schemes[1]: one of announce, tracker, provider expected",
    ),
]
REFUSED = [
    *((text.encode(), message) for text, message in MISTAKES),
    *((text.replace("\n", "\r\n").encode("utf-16"), message) for text, message in MISTAKES),
    ('{\n"\u671d": 1}'.encode("cp932"), ": not valid Unicode; save the file as UTF-8"),
    (b'\xef\xbb\xbf{"caf\xe9": 1}', ": not valid Unicode"),
    ("{}".encode("utf-16") + b"\n", ": not valid Unicode"),
]


@pytest.fixture
def profile(tmp_path: Path) -> Iterator[Profile]:
    with closing(Profile.open(tmp_path / "profile")) as opened:
        yield opened


@pytest.mark.parametrize("form", READ)
def test_a_file_is_read_in_every_form(form: str, profile: Profile) -> None:
    (profile.path / CONFIG_FILE).write_bytes(READ[form])
    config = Settings(bundle=None, host={}, profile=profile).config
    assert (config.max_peers, config.local.interfaces) == (7, [INTERFACE])
    assert Settings(bundle=ConfigFile("app.json", READ[form]), host={}, profile=None).config == config


@pytest.mark.parametrize(("data", "message"), REFUSED, ids=range(len(REFUSED)))
def test_a_mistake_is_named_with_its_file(data: bytes, message: str) -> None:
    with pytest.raises(InvalidConfig) as caught:
        Settings(bundle=ConfigFile("app.json", data), host={}, profile=None)
    assert caught.value.message.startswith(f"app.json{message}")


def test_a_file_is_not_blamed_for_a_value_of_the_host() -> None:
    bundle = ConfigFile("app.json", b'{"dns": {"servers": []}}')
    with pytest.raises(InvalidConfig, match=r"^dns\.servers\[0\]"):
        Settings(bundle=bundle, host={"dns": {"servers": ["x"]}}, profile=None)


def test_a_file_above_the_size_limit_is_refused_and_not_truncated(profile: Profile) -> None:
    path = profile.path / CONFIG_FILE
    for size in (MAX_CONFIG_BYTES - 1, MAX_CONFIG_BYTES):
        path.write_bytes(b"{}".ljust(size))
        assert len(read_bundle(str(path), allow_pipe=True).data) == size
    path.write_bytes(b"{}".ljust(MAX_CONFIG_BYTES + 1))
    with pytest.raises(OSError, match="larger than 8 MiB"):
        read_bundle(str(path), allow_pipe=True)
    with pytest.raises(StorageError, match="larger than 8 MiB"):
        Settings(bundle=None, host={}, profile=profile)


@pytest.mark.parametrize(
    ("path", "cause"),
    [
        ("", "the path is empty"),
        ("~/none.json", "No such file or directory"),
        ("~/app.json\r", r'app.json\\r": ' + ("" if os.name == "nt" else "No such file")),
        ("~/app.json", "there is one with .txt appended"),
        ("~", "a folder"),
        pytest.param("~/pipe", "a pipe", marks=pytest.mark.skipif(os.name == "nt", reason="needs mkfifo")),
        (os.devnull, "or device"),
    ],
)
def test_a_bad_path_is_named(path: str, cause: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("USERPROFILE" if os.name == "nt" else "HOME", str(tmp_path))
    (tmp_path / "app.json.txt").touch()
    if path == "~/pipe":
        os.mkfifo(tmp_path / "pipe")
    with pytest.raises(OSError, match=cause):
        read_bundle(path, allow_pipe=False)


@pytest.mark.needs("symlinks")
def test_a_dangling_link_does_not_mean_defaults(profile: Profile) -> None:
    (profile.path / CONFIG_FILE).symlink_to("gone.json")
    with pytest.raises(StorageError, match="link to a file that does not exist"):
        Settings(bundle=None, host={}, profile=profile)


def test_an_extension_added_by_notepad_is_reported(profile: Profile) -> None:
    (profile.path / "config.json.txt").touch()
    (warning,) = Settings(bundle=None, host={}, profile=profile).warnings
    assert "config.json.txt; did you mean config.json?" in warning


@pytest.mark.anyio
async def test_the_program_refuses_and_reads_the_same_files(tmp_path: Path) -> None:
    path = tmp_path / CONFIG_FILE
    async with sidecar() as host:
        for data, message in REFUSED:
            path.write_bytes(data)
            with pytest.raises(RpcError) as caught:
                await host.call("initialize", api_version=1, data_dir=str(tmp_path), config=LOOPBACK)
            assert caught.value.kind == "invalid_config"
            assert CONFIG_FILE + message in str(caught.value)
        path.write_bytes(TEXT.encode("utf-16"))
        await host.initialize(data_dir=str(tmp_path))
        assert (await host.call("config.get"))["config"]["local"]["interfaces"] == [INTERFACE]
        # Persisting reads the file again, so one process can show what it finds in each form.
        for form, data in READ.items():
            path.write_bytes(data)
            await host.call("config.set", patch={"max_peers": 8}, persist=True)
            saved = json.loads(path.read_text("utf-8"))
            assert (saved["max_peers"], saved["local"]["interfaces"]) == (8, [INTERFACE]), form


@pytest.mark.anyio
async def test_a_symbolic_link_is_read_and_survives_a_write(tmp_path: Path) -> None:
    target, link = tmp_path / "dotfile.json", tmp_path / "profile" / CONFIG_FILE
    target.write_text('{"max_peers": 7}')
    target.chmod(0o664)
    link.parent.mkdir()
    link.symlink_to("../dotfile.json")
    async with node(data_dir=str(link.parent)) as host:
        assert (await host.call("config.get"))["config"]["max_peers"] == 7
        await host.call("config.set", patch={"max_peers": 8}, persist=True)
    assert link.is_symlink()
    assert json.loads(target.read_text()) == {"max_peers": 8}
    assert stat.S_IMODE(target.stat().st_mode) == 0o664
    assert sorted(os.listdir(tmp_path)) == ["dotfile.json", "profile"]
