"""Parallel TCP connection attempts on the virtual clock; test_http uses real ones."""

from __future__ import annotations

from collections.abc import Sequence

import anyio
import pytest

from kukuri_sidecar.net import tcp
from kukuri_sidecar.net.tcp import HEAD_START_S, connect_tcp
from kukuri_sidecar.wire.addr import HostPort, SocketAddr

pytestmark = pytest.mark.anyio

ONE, TWO = SocketAddr("192.0.2.1", 80), SocketAddr("192.0.2.2", 80)
LOST, REFUSED = float("inf"), -1.0


@pytest.fixture
def anyio_backend(virtual_backend: tuple[str, dict[str, object]]) -> tuple[str, dict[str, object]]:
    return virtual_backend


@pytest.mark.parametrize(
    ("attempts", "took_s", "tried"),
    [
        ([0.1], 0.1, [ONE]),
        ([LOST, 0.1], HEAD_START_S + 0.1, [ONE, TWO]),
        ([LOST, LOST, 0.1], 2 * HEAD_START_S + 0.1, [ONE, TWO, ONE]),
        ([REFUSED, 0.1], 0.1, [ONE, TWO]),
        ([REFUSED, 2.0], 2.0, [ONE, TWO]),
        ([REFUSED, REFUSED], None, [ONE, TWO]),
    ],
)
async def test_who_is_tried_when(
    monkeypatch: pytest.MonkeyPatch, attempts: Sequence[float], took_s: float | None, tried: list[SocketAddr]
) -> None:
    seen: list[SocketAddr] = []

    async def resolve(_: HostPort) -> tuple[SocketAddr, ...]:
        return ONE, TWO

    async def connect(host: str, port: int) -> str:
        seen.append(SocketAddr(host, port))
        after_s = attempts[len(seen) - 1]
        if after_s == REFUSED:
            raise ConnectionRefusedError
        await anyio.sleep(after_s)
        return "a stream"

    monkeypatch.setattr(tcp, "resolve_host", resolve)
    monkeypatch.setattr(anyio, "connect_tcp", connect)
    start = anyio.current_time()
    if took_s is None:
        with pytest.raises(ConnectionRefusedError):
            await connect_tcp(HostPort("relay.example", 80))
    else:
        assert await connect_tcp(HostPort("relay.example", 80)) == "a stream"
        assert anyio.current_time() - start == pytest.approx(took_s)
    assert seen == tried
