"""An https relay on loopback for the rows of peak memory, as users' sidecars are connected to one. Linux.

`serve relay` runs behind a TLS proxy, as in production. A CA that is made for the run signs its certificate.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

TESTS = Path(__file__).parents[1]
ADDRESS = "127.0.0.1"
CONNECT_S = 30.0
# Where Debian, Fedora, Alpine and SUSE keep their CAs.
BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
    "/etc/ssl/ca-bundle.pem",
)


class Relay(NamedTuple):
    url: str
    trusting: tuple[str, ...]  # the command prefix of a sidecar that trusts it

    def require_home(self, info: Callable[[], dict[str, Any]], within_s: float = CONNECT_S) -> None:
        """Raise RuntimeError unless ``info``, which calls `node.info`, names this relay in time."""
        deadline = time.monotonic() + within_s
        while info()["relay_url"] != self.url:
            if time.monotonic() >= deadline:
                raise RuntimeError(f"the benchmark expected a connection to the relay {self.url}")
            time.sleep(0.1)


@contextmanager
def https_relay(prefix: Sequence[str] = (), port: int = 0) -> Iterator[Relay]:
    """Run the relay, with ``prefix`` before its command."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        _make_certificates(folder)
        trusting = _trust_beside_the_system(folder)
        command = [*prefix, sys.executable, __file__, name, str(port)]
        env = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, (TESTS, TESTS.parent / "sidecar")))}
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env) as server:
            assert server.stdout is not None
            if not (url := server.stdout.readline().decode().strip()):
                raise RuntimeError("the https relay did not start")
            yield Relay(url, trusting)


def system_bundle() -> Path:
    """Return the file with the system's CAs, of which the figures must include the cost."""
    for one in map(Path, BUNDLES):
        if one.is_file():
            return one
    raise FileNotFoundError("this system has no CA certificates: install ca-certificates")


def _make_certificates(folder: Path) -> None:
    new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    _openssl(folder, f"{new} -subj /CN=bench-ca -addext keyUsage=keyCertSign -keyout ca.key -out ca.pem")
    leaf = f"-addext subjectAltName=IP:{ADDRESS} -addext basicConstraints=CA:FALSE"
    _openssl(
        folder, f"{new} -subj /CN=relay {leaf} -CA ca.pem -CAkey ca.key -keyout relay.key -out relay.pem"
    )


def _trust_beside_the_system(folder: Path) -> tuple[str, ...]:
    """Copy the system's CAs in both of OpenSSL's forms, add ours to each, and return the prefix for them."""
    own, bundle, hashed = (folder / "ca.pem").read_bytes(), folder / "bundle.pem", folder / "certs"
    bundle.write_bytes(system_bundle().read_bytes() + b"\n" + own)
    hashed.mkdir()
    for one in Path("/etc/ssl/certs").glob("*"):
        if one.is_file():
            shutil.copy(one, hashed)
    (hashed / f"{_openssl(folder, 'x509 -in ca.pem -noout -subject_hash')}.0").write_bytes(own)
    return ("env", f"SSL_CERT_FILE={bundle}", f"SSL_CERT_DIR={hashed}")


def _openssl(folder: Path, words: str) -> str:
    done = subprocess.run(["openssl", *words.split()], cwd=folder, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"openssl {words} failed: {done.stderr}")
    return done.stdout.strip()


async def _serve(folder: Path, port: int) -> None:
    """Print the URL, and serve until stdin closes."""
    from peers.serve import serving  # late, as only this process has tests/ on its path for sure
    from peers.tls_front import pump

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        inner_reader, inner_writer = await asyncio.open_connection(*relay.line["addresses"][0].split(":"))
        await asyncio.gather(pump(reader, inner_writer), pump(inner_reader, writer))

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "relay.pem", folder / "relay.key")
    front = await asyncio.start_server(forward, ADDRESS, port, ssl=context)
    url = f"https://{ADDRESS}:{front.sockets[0].getsockname()[1]}/"
    async with serving("relay", "--bind", f"{ADDRESS}:0", "--url", url) as relay:
        print(url, flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(_serve(Path(sys.argv[1]), int(sys.argv[2])))
