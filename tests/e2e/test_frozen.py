"""The one-dir build: complete without an interpreter, nothing in it that only tests need, a clean stdout."""

import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import anyio
import pytest
from blake3 import blake3

from kukuri_sidecar import __version__
from peers.launcher import from_source
from peers.sidecar import LOOPBACK, ROOT, command
from peers.talk import talk
from rpc.process import Host

pytestmark = pytest.mark.real_start

SCHEMA = ROOT / "rpc-schema"
# Tools of this repository, and what left_out.py names.
NOT_IN_IT = {
    *("IPython", "PyInstaller", "_pytest", "hypothesis", "iroh", "libtorrent", "mypy", "outcome", "pip"),
    *("PIL", "matplotlib", "numpy", "pluggy", "pytest", "setuptools", "sortedcontainers", "trio", "unittest"),
    *("OpenSSL", "attr", "attrs", "jsonschema", "referencing", "rpds", "service_identity"),
}
IN_IT = {"_cffi_backend", "aioquic", "anyio", "blake3", "cryptography", "jsonrpcserver", "msgspec", "nacl"}
DIALLED_BY_NOBODY = "ab" * 32


@pytest.fixture(scope="module")
def binary() -> Path:
    (path,) = command(frozen=True)
    return Path(path)


@pytest.fixture
def host(binary: Path) -> Iterator[Host]:
    with Host(str(binary)) as host:
        yield host


def run(binary: Path, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    """Run it where no Python, no sources and no library of ours can be found by chance."""
    bare = {"PATH": os.defpath, "HOME": "/nonexistent"}
    return subprocess.run(
        [binary, *arguments], input=b"", capture_output=True, timeout=90, env=bare, cwd=binary.anchor
    )


# --- questions about itself --------------------------------------------------------------------------------


def test_it_has_every_module_that_is_imported_lazily(binary: Path) -> None:
    done = run(binary, "--selftest")
    assert (done.returncode, done.stderr) == (0, b"")
    assert done.stdout.startswith(b"selftest ok, ")


def test_version(binary: Path) -> None:
    done = run(binary, "--version")
    assert (done.returncode, done.stderr) == (0, b"")
    assert done.stdout.splitlines() == [f"kukuri-sidecar {__version__}".encode()]


def test_the_document_is_the_published_one(binary: Path, host: Host) -> None:
    """Frozen, it is a file of the build, so that it could be another one than the sources make."""
    done = run(binary, "--openrpc")
    assert (done.returncode, done.stderr) == (0, b"")
    document = json.loads(done.stdout)
    assert document == json.loads((SCHEMA / "openrpc.json").read_bytes())
    assert document == host.result("rpc.discover")
    answer = host.result("initialize", api_version=1, ephemeral=True, config=LOOPBACK)
    assert answer["schema_hash"] == hashlib.sha256(done.stdout.rstrip()).hexdigest()[:16]


@pytest.mark.long
def test_it_can_check_the_schema(binary: Path) -> None:
    done = run(binary, "schema", "--check", "--directory", str(SCHEMA))
    assert (done.returncode, done.stdout, done.stderr) == (0, b"", b"")


# --- what is in it -----------------------------------------------------------------------------------------


def program(binary: Path) -> Path:
    """The program itself; the one for Windows is started by a script."""
    frozen = ROOT / "dist" / "win-64" / "kukuri-sidecar" / "kukuri-sidecar.exe"
    return frozen if binary.parent.name == "windows" else binary


def packages(program: Path) -> set[str]:
    """Name every top-level module of the archive and of the folder."""
    from PyInstaller.archive.readers import CArchiveReader

    archive = CArchiveReader(str(program)).open_embedded_archive("PYZ.pyz")
    found = {name.partition(".")[0] for name in archive.toc}
    folder = program.parent / "_internal"
    for directory in (folder, *folder.glob("python3.*/lib-dynload")):
        found |= {path.name.partition(".")[0].partition("-")[0] for path in directory.iterdir()}
    return found


def test_it_holds_no_tool_and_no_test_package(binary: Path) -> None:
    found = packages(program(binary))
    assert found >= IN_IT, "the look into the archive sees nothing"
    assert not found & NOT_IN_IT
    assert not {name for name in found if "test" in name.lower()}


def test_it_tells_what_is_in_it_with_every_licence(binary: Path) -> None:
    done = run(binary, "--sbom")
    assert (done.returncode, done.stderr) == (0, b"")
    document = json.loads(done.stdout)
    assert (document["bomFormat"], document["specVersion"]) == ("CycloneDX", "1.6")
    refs = [component["bom-ref"] for component in document["components"]]
    assert len(set(refs)) == len(refs)
    packages = {
        part["name"] for part in document["components"] if part.get("purl", "").startswith("pkg:pypi/")
    }
    assert packages >= {
        "aioquic",
        "anyio",
        "blake3",
        "cffi",
        "cryptography",
        "jsonrpcserver",
        "msgspec",
        "pynacl",
    }
    assert not packages & {"hypothesis", "iroh", "pytest", "setuptools", "trio"}
    licences = {path.stem for path in (program(binary).parent / "_internal" / "licences").iterdir()}
    assert licences >= packages | {"kukuri-sidecar", "python", "libsodium"}
    parts = {part["name"]: part for part in document["components"]}
    assert parts["libsodium"]["version"].startswith("1.0.")
    assert "Bootloader-exception" in str(parts["pyinstaller"]["licenses"])
    assert parts.keys() >= {"pyinstaller-hooks-contrib", "rust-std"}
    assert "libffi" in parts or sys.platform == "darwin"


# --- serving -----------------------------------------------------------------------------------------------


@pytest.mark.long
def test_the_smoke_test_of_the_build(binary: Path) -> None:
    done = subprocess.run(
        [sys.executable, ROOT / "build" / "smoke.py", binary], capture_output=True, timeout=50
    )
    assert (done.returncode, done.stdout, done.stderr) == (0, b"", b"")


def test_a_short_life(host: Host, tmp_path: Path) -> None:
    assert host.result("ping")["uptime_ms"] >= 0
    assert host.result("events.subscribe", types=["topic.*"]) == {"subscription": 1, "warnings": []}
    answer = host.result("initialize", api_version=1, data_dir=str(tmp_path / "profile"), config=LOOPBACK)
    assert answer["identity"] == "created"
    info = host.result("node.info")
    assert info["endpoint_id"] == answer["endpoint_id"]
    assert host.result("node.ticket")["ticket"].startswith("endpoint")
    joined = host.result("topic.join", topic="smoke", mode="signed")
    assert joined["created"]
    refused = host.call("topic.publish", topic_id=joined["topic_id"], payload_b64="aGk=")
    assert refused["error"]["data"]["kind"] == "no_neighbors"
    nobody = f"{DIALLED_BY_NOBODY}@{info['addresses'][0]['address']}"
    refused = host.call("peer.connect", peer=nobody, timeout_ms=2000)
    assert refused["error"]["data"]["kind"] in ("handshake_failed", "identity_mismatch", "dial_timeout")
    assert host.event()["type"] == "topic.state"
    host.result("topic.leave", topic_id=joined["topic_id"])
    assert host.result("shutdown")["graceful"]
    host.drain()  # raises on anything that is no frame
    assert host.wait() == 0
    for line in host.stderr().splitlines():
        assert {"level", "message"} <= json.loads(line).keys()


@pytest.mark.long
def test_a_file_is_hashed_without_the_fallback(binary: Path, host: Host, tmp_path: Path) -> None:
    """Each build of blake3 may keep its state elsewhere, and the fallback gives the same result."""
    data = os.urandom(5_000_001)
    (tmp_path / "file").write_bytes(data)
    host.result("initialize", api_version=1, ephemeral=True, config=LOOPBACK)
    drive = "Z:" if program(binary).suffix == ".exe" and sys.platform != "win32" else ""  # Wine's name for /
    assert host.result("blob.add", path=f"{drive}{tmp_path / 'file'}")["hash"] == blake3(data).hexdigest()
    process = host.result("metrics.get")["process"]
    assert (process["hashed_bytes"], process["hashed_fallback_bytes"]) == (len(data), 0)


@pytest.mark.parametrize("other", ["itself", "the sources"])
@pytest.mark.long
def test_thousand_messages_each_way(binary: Path, other: str) -> None:
    sources = from_source()
    anyio.run(talk, [str(binary)], [str(binary)] if other == "itself" else sources, 1_000)


def test_stdout_stays_clean(binary: Path) -> None:
    """Nothing before there is input, nothing on a usage error, nothing that is no frame."""
    usage = run(binary, "--no-such-option")
    assert (usage.returncode, usage.stdout) == (2, b"")
    assert b"--no-such-option" in usage.stderr
    with Host(str(binary), "--log-level", "debug") as host:
        # Stdin stays open until it has answered, as the deadline for the exit would also limit its start.
        host.send(b"garbage\n\xff\xfe\n", {"jsonrpc": "2.0", "id": 1, "method": "ping"})
        *errors, answer = (host.read() for _ in range(3))
        assert [error["error"]["code"] for error in errors] == [-32700, -32700]
        assert (answer["id"], "result" in answer) == (1, True)
        host.close_stdin()
        assert host.drain() == []
        assert host.wait() == 0


def test_two_of_them_talk_and_a_hostile_environment_changes_nothing(binary: Path, tmp_path: Path) -> None:
    """No module, start-up file, option or key log of somebody else."""
    (tmp_path / "trap").write_text("")
    code = f"import os; os.unlink({str(tmp_path / 'trap')!r})\n"
    for name in ("sitecustomize", "usercustomize", "json", "anyio", "msgspec", "kukuri_sidecar", "start"):
        (tmp_path / f"{name}.py").write_text(code)
    keys = tmp_path / "keys"
    here = str(tmp_path)
    hostile = {
        **{"PYTHONPATH": here, "PYTHONHOME": here, "PYTHONSTARTUP": f"{here}/start.py", "PYTHONINSPECT": "1"},
        **{"PYTHONVERBOSE": "1", "PYTHONWARNINGS": "error", "PYTHONOPTIMIZE": "2", "PYTHONUTF8": "0"},
        **{"PYTHONPLATLIBDIR": here, "PYTHONEXECUTABLE": f"{here}/start.py", "PYTHONBREAKPOINT": "start.x"},
        **{"SSLKEYLOGFILE": str(keys), "QUICLOGDIR": here, "LC_ALL": "C"},
    }
    with Host(str(binary), env=hostile) as one, Host(str(binary), env=hostile) as other:
        for host in (one, other):
            host.result("initialize", api_version=1, ephemeral=True, config=LOOPBACK)
            host.result("events.subscribe", types=["topic.neighbor_up", "topic.message"])
        topic_id = one.result("topic.join", topic="smoke", mode="signed")["topic_id"]
        info = one.result("node.info")
        address = f"{info['endpoint_id']}@{info['addresses'][0]['address']}"
        other.result("topic.join", topic="smoke", mode="signed", bootstrap=[address])
        assert other.event()["endpoint_id"] == info["endpoint_id"]
        other.result("topic.publish", topic_id=topic_id, payload_b64="aGVsbG8=")
        assert one.event()["type"] == "topic.neighbor_up"
        message = one.event()
        assert (message["payload_b64"], message["verified"]) == ("aGVsbG8=", True)
        for host in (one, other):
            host.result("shutdown")
            assert host.wait() == 0
    assert (tmp_path / "trap").exists(), "somebody else's code ran"
    assert not keys.exists()


@pytest.fixture
def public_binary(binary):
    """A copy that other users can start, even if the clone is in a private folder."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        Path(folder).chmod(0o755)
        yield shutil.copytree(binary.parent, Path(folder, "program"), symlinks=True) / binary.name


@pytest.mark.needs("root", "proc")
def test_nobody_else_can_look_into_it_once_it_has_a_key(public_binary: Path) -> None:
    """Files of a process that may not be dumped belong to root, and there is no core to find."""
    start = json.dumps(
        {
            "jsonrpc": "2.0",
            "id": 1,
            "method": "initialize",
            "params": {"api_version": 1, "ephemeral": True, "config": LOOPBACK},
        }
    )
    with subprocess.Popen(
        [public_binary], stdin=subprocess.PIPE, stdout=subprocess.PIPE, user=65534, cwd="/", env={}
    ) as process:
        assert process.stdin
        assert process.stdout
        process.stdin.write(start.encode() + b"\n")
        process.stdin.flush()
        assert b'"result"' in process.stdout.readline()
        assert Path(f"/proc/{process.pid}/environ").stat().st_uid == 0
        limits = Path(f"/proc/{process.pid}/limits").read_text()
        assert next(line for line in limits.splitlines() if "core file" in line).split()[4:6] == ["0", "0"]
        process.stdin.close()
