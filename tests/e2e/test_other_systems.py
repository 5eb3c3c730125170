"""Machines with an old OpenSSL, without trusted certificates, or with errors in another language."""

import os
import runpy
import socket
import ssl
import sys
from contextlib import asynccontextmanager

import pytest

from kits.authority import Authority
from kits.http_kit import head, scripted
from kits.named_rows import table
from kits.other_systems import WITHOUT_CERTIFICATES, WITHOUT_MLKEM
from kukuri_sidecar.errors import RelayUnavailable
from kukuri_sidecar.net import http, http_backend
from kukuri_sidecar.net.obstacles import CONNECTION_REFUSED, Obstacle, obstacle_of
from peers.launcher import from_source
from peers.sidecar import ROOT, node, sidecar

pytestmark = [pytest.mark.anyio, pytest.mark.real_start, pytest.mark.needs("openssl")]
only_linux = pytest.mark.skipif(sys.platform != "linux", reason="elsewhere the system checks certificates")


@pytest.fixture
def anyio_backend():
    return "asyncio"


@asynccontextmanager
async def node_after(lines, folder, config=None, **variables):
    (folder / "sitecustomize.py").write_text(lines)
    variables = {"SSL_CERT_FILE": "", "SSL_CERT_DIR": "", "no_proxy": "*"} | variables
    variables["PYTHONPATH"] = f"{folder}{os.pathsep}{ROOT / 'sidecar'}"
    async with sidecar(line=from_source(), env=variables) as host:
        await host.initialize(config=config)
        yield host


@asynccontextmanager
async def servers_of(authority):
    """Yield the configuration of a node whose relays have a certificate of this authority."""

    async def answer(stream):
        await head(stream)
        await stream.send(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")

    async with scripted(answer, authority.server) as port:
        url = f"https://localhost:{port}"
        yield {"enable_pkarr": True, "pkarr": {"relays": [url]}, "relay": {"urls": [url]}}


async def advice_of(host):
    results = (await host.call("diagnostics.run"))["results"]
    return {one["advice_id"]: one["advice"] for one in results if one["status"] in ("fail", "warn")}


async def component(host, name):
    return (await host.call("health.get"))["components"][name]


@pytest.mark.parametrize("who_dials", ["old", "new"])
async def test_an_old_openssl_connects_and_health_says_what_it_lacks(tmp_path, who_dials):
    async with node_after(WITHOUT_MLKEM, tmp_path) as old, node() as new:
        caller, called = (old, new) if who_dials == "old" else (new, old)
        await caller.call("peer.connect", peer=called.address)
        said = [await component(one, "peers") for one in (old, new)]
        assert ["no post-quantum key exchange" in one["detail"] for one in said] == [True, False]
        assert said[0]["state"] in ("idle", "ok")


@only_linux
@pytest.mark.parametrize("store", ["missing", "empty"])
async def test_a_store_without_certificates_is_named(tmp_path, store):
    (empty := tmp_path / "empty.pem").touch()
    variables = {"SSL_CERT_FILE": str(empty)} if store == "empty" else {}
    async with (
        servers_of(Authority(tmp_path, "public")) as config,
        node_after(WITHOUT_CERTIFICATES, tmp_path, config, **variables) as host,
    ):
        advice = await advice_of(host)
        assert list(advice) == ["no_certificates"]
        assert "`ca-certificates`" in advice["no_certificates"]
        if (await component(host, "relay"))["state"] != "failed":
            await host.wait("health.changed")
        assert "`ca-certificates`" in (await component(host, "relay"))["detail"]


@only_linux
async def test_who_has_replaced_the_store_is_told_that_it_needs_the_public_roots(tmp_path):
    (own := tmp_path / "own").mkdir()
    Authority(own, "private")
    async with (
        servers_of(Authority(tmp_path, "public")) as config,
        node_after("", tmp_path, config, SSL_CERT_FILE=str(own / "ca.pem")) as host,
    ):
        advice = await advice_of(host)
    assert set(advice) == {"captive_portal", "certificate"}
    assert all("must also hold the public roots" in one for one in advice.values())


async def test_a_certificate_of_another_time_points_to_the_clock(tmp_path):
    authority = Authority(tmp_path, "public", is_expired=True)
    variables = {"SSL_CERT_FILE": str(tmp_path / "ca.pem"), "no_proxy": "*"}
    async with servers_of(authority) as config, sidecar(env=variables) as host:
        await host.initialize(config=config)
        advice = await advice_of(host)
    assert next(iter(advice)) == "clock_wrong"
    assert "certificate_date" in advice
    assert "captive_portal" not in advice


@table(
    ("code", "words", "obstacle"),
    {
        "OpenSSL, too early": (9, "certificate is not yet valid", Obstacle.CERTIFICATE_DATE),
        "OpenSSL, too late": (10, "certificate has expired", Obstacle.CERTIFICATE_DATE),
        "Windows": (0x800B0101, "Ein Zertifikat ist nicht gültig", Obstacle.CERTIFICATE_DATE),
        "macOS, too early": (-67819, "証明書はまだ有効ではありません", Obstacle.CERTIFICATE_DATE),
        "macOS, too late": (-67818, "証明書の有効期限が切れています", Obstacle.CERTIFICATE_DATE),
        "a misleading name": (62, "not valid for 'expired.example'", Obstacle.CERTIFICATE),
    },
)
async def test_only_the_code_tells_a_wrong_date(code, words, obstacle):
    error = ssl.SSLCertVerificationError(words)
    error.verify_code, error.verify_message = code, words
    with pytest.raises(http_backend.BROKEN) as caught, http_backend._translated():
        raise error
    assert obstacle_of(str(caught.value)) is obstacle


async def test_a_refused_connection_has_our_own_words():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(RelayUnavailable) as caught:
            await http.HttpClient(f"http://127.0.0.1:{closed.getsockname()[1]}", None).request("GET", "")
    assert caught.value.details["reason"] == CONNECTION_REFUSED


@only_linux
@table(
    ("absent", "kept"),
    {
        "RHEL": (["_md5", "_sha1", "_sha2", "_sha256", "_sha512", "_sha3"], {"_hashlib"}),
        "no libmpdec": (["_decimal"], {"_pydecimal"}),
    },
)
async def test_a_build_keeps_what_its_python_needs(tmp_path, absent, kept):
    python = tmp_path / "python"
    first = f"import sys; sys.modules |= dict.fromkeys({absent})"
    python.write_text(f'#!/bin/sh\nexec "{sys.executable}" "$1" "$2" "{first}; $3"\n')
    python.chmod(0o700)
    spare = runpy.run_path(str(ROOT / "build/spare_modules.py"))
    assert set(spare["USES"]) - set(spare["unneeded"](str(python))) == kept
