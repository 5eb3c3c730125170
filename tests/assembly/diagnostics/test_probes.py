"""The result of a single probe; `tests/e2e/test_diagnostics.py` tests whole networks."""

from __future__ import annotations

import errno
import socket
from random import Random

import pytest

from kukuri_sidecar.assembly.diagnostics import probes
from kukuri_sidecar.assembly.diagnostics.findings import Reach
from kukuri_sidecar.wire.addr import SocketAddr

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.mark.parametrize(
    ("error", "reach"),
    [
        (None, Reach.REFUSED),  # the error that this system raises itself
        (ConnectionResetError(errno.ECONNRESET, "as Windows says it"), Reach.REFUSED),
        (PermissionError(errno.EACCES, "a firewall"), Reach.FORBIDDEN),
        (OSError(errno.ENETUNREACH, "no route"), Reach.NO_ROUTE),
        (OSError(10052, "WSAENETRESET: the TTL ran out"), Reach.SILENT),
    ],
)
async def test_refusals_are_told_apart(
    monkeypatch: pytest.MonkeyPatch, error: OSError | None, reach: Reach
) -> None:
    class Refusing(socket.socket):
        def send(self, data: bytes) -> int:
            if error:
                raise error
            return super().send(data)

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as closed:
        closed.bind(("127.0.0.1", 0))
        nobody = SocketAddr(*closed.getsockname())
    monkeypatch.setattr(probes.socket, "socket", Refusing)
    assert await probes._ping(nobody, Random(1)) is reach
