"""The frozen program takes nothing from the folder that is compiled into its OpenSSL."""

import re
import shutil
import sys
from pathlib import Path

import pytest

from kits.authority import Authority
from kits.http_kit import head, scripted
from kits.needs import require
from peers.sidecar import RpcError, command, sidecar

pytestmark = [
    *(pytest.mark.anyio, pytest.mark.real_start),
    pytest.mark.skipif(sys.platform != "linux", reason="it changes a library of Linux"),
]

ABSENT = "d04ab232742bb4ab3a1368bd4615e4e6d0224ab71a016baf8520a332c9778737"
LOADS_MODULE = """\
openssl_conf = start
[start]
providers = providers
[providers]
default = active
planted = active
[active]
activate = 1
"""


@pytest.fixture
def anyio_backend():
    return "asyncio"


def copy_built_in(folder: Path) -> tuple[Path, Path]:
    """Copy the program, and point its OpenSSL's paths below ``folder``. Return it and that prefix."""
    binary = Path(*command(frozen=True))
    if not (binary.parent / "_internal/libcrypto.so.3").exists():
        pytest.skip("it needs the program's own folder")
    copy = shutil.copytree(binary.parent, folder / "program")
    library = copy / "_internal/libcrypto.so.3"
    code = library.read_bytes()
    for name in (b"MODULESDIR", b"OPENSSLDIR"):
        (path,) = re.findall(name + rb': "([^"]+)"', code)
        code = code.replace(path, b"builder".ljust(len(path), b"/"))  # relative, as little room is there
    library.write_bytes(code)
    (folder / "builder/certs").mkdir(parents=True)
    return copy / binary.name, folder / "builder"


async def test_certificates_settings_and_modules_in_the_builders_folder_are_ignored(tmp_path, monkeypatch):
    require("openssl")
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR", "OPENSSL_CONF", "OPENSSL_MODULES"):
        monkeypatch.delenv(name, raising=False)
    program, builder = copy_built_in(tmp_path)
    planted = Authority(tmp_path, "planted")
    for name in ("cert.pem", f"certs/{planted.hashed_name}"):
        (builder / name).write_text(planted.pem)
    (builder / "openssl.cnf").write_text(LOADS_MODULE)
    asked = []

    async def answer(stream):
        asked.append(await head(stream))
        await stream.send(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")

    async def visit(**variables):
        """Return whether the program has trusted the server, and where it has looked for the module."""
        asked.clear()
        loader = {"LD_DEBUG": "files", "LD_DEBUG_OUTPUT": str(tmp_path / "loaded"), "no_proxy": "*"}
        async with (
            scripted(answer, planted.server) as port,
            sidecar(line=[str(program)], prefix=["env", "-C", str(tmp_path)], env=loader | variables) as host,
        ):
            relays = {"enable_pkarr": True, "pkarr": {"relays": [f"https://localhost:{port}"]}}
            await host.initialize(config=relays)
            with pytest.raises(RpcError):
                await host.call("discovery.resolve", endpoint_id=ABSENT)
        loaded = (tmp_path / f"loaded.{host.process.pid}").read_text()
        return bool(asked), set(re.findall(r"file=(\S+)/planted\.so", loaded))

    assert await visit() == (False, set())
    assert await visit(SSL_CERT_FILE=str(builder / "cert.pem")) == (True, set())
    assert await visit(SSL_CERT_DIR=str(builder / "certs")) == (True, set())
    _, folders = await visit(OPENSSL_CONF=str(builder / "openssl.cnf"))
    assert folders == {str(program.parent / "_internal/ossl-modules")}
