"""The default router, read from the kernel's routing table."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from kukuri_sidecar.net import gateway as module
from kukuri_sidecar.net import ip_helper, route_socket
from kukuri_sidecar.net.gateway import find_gateway, parse_routes

HEAD = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"
HOME = "eth0\t00000000\t014DA8C0\t0003\t0\t0\t{metric}\t00000000\t0\t0\t0\n"
OFFICE = "wlan0\t00000000\t0100000A\t0003\t0\t0\t{metric}\t00000000\t0\t0\t0\n"
LINK = "eth0\t004DA8C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n"
ON_LINK = "eth0\t00000000\t00000000\t0001\t0\t0\t0\t00000000\t0\t0\t0\n"

pytestmark = pytest.mark.skipif(sys.byteorder != "little", reason="the table is in the machine's byte order")


@pytest.mark.parametrize(
    ("routes", "gateway"),
    [
        ("", None),
        (LINK, None),
        (ON_LINK, None),
        (LINK + HOME.format(metric=100), "192.168.77.1"),
        (HOME.format(metric=100) + OFFICE.format(metric=50), "10.0.0.1"),
    ],
)
def test_the_default_route_with_the_lowest_metric(routes: str, gateway: str | None) -> None:
    assert parse_routes(HEAD + routes) == gateway


@pytest.mark.parametrize("platform", ["linux", "win32", "darwin"])
def test_every_system_names_its_router(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, platform: str
) -> None:
    """The router of this test is 127.0.0.2; our address on the way to it is 127.0.0.1."""
    (tmp_path / "route").write_text(HEAD + HOME.format(metric=1).replace("014DA8C0", "0200007F"))
    monkeypatch.setattr(module, "ROUTES", tmp_path / "route")
    for source, its_platform in ((ip_helper, "win32"), (route_socket, "darwin")):
        monkeypatch.setattr(
            source, "default_gateway", lambda own=its_platform: own == platform and "127.0.0.2"
        )
    monkeypatch.setattr(sys, "platform", platform)
    assert find_gateway() == ("127.0.0.2", "127.0.0.1")


def test_without_a_router_there_is_none(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(sys, "platform", "linux")
    monkeypatch.setattr(module, "ROUTES", tmp_path / "absent")
    assert find_gateway() is None
