"""The trusted certificates of Linux, against TLS servers on loopback and beside truststore."""

import ssl
import sys
import threading
from itertools import product
from types import SimpleNamespace

import pytest
import truststore

from kits.authority import Authority
from kits.http_kit import head, scripted
from kits.needs import require
from kukuri_sidecar.errors import RelayUnavailable
from kukuri_sidecar.net import http, trust
from kukuri_sidecar.net.trust import RELOAD_PAUSE_S

pytestmark = [pytest.mark.anyio, pytest.mark.skipif(sys.platform != "linux", reason="only Linux uses it")]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture(scope="module")
def authorities(tmp_path_factory):
    require("openssl")
    return [Authority(tmp_path_factory.mktemp(name), name) for name in ("first", "second", "third")]


@pytest.fixture
def system(tmp_path, monkeypatch):
    """A system that trusts nobody yet. ``loads`` has the thread of each parsing."""
    system = SimpleNamespace(now=0, loads=[], context=http.load_client.__wrapped__(True))
    system.file, system.folder, system.bundle = (tmp_path / one for one in ("file", "folder", "bundle"))
    system.folder.mkdir()
    monkeypatch.setenv("SSL_CERT_FILE", str(system.file))
    monkeypatch.setenv("SSL_CERT_DIR", str(system.folder))
    bundles = [str(tmp_path / "absent"), str(system.bundle)]
    monkeypatch.setattr(trust, "BUNDLES", bundles)
    monkeypatch.setattr(trust, "SYSTEM_FOLDER", str(tmp_path / "absent"))
    monkeypatch.setattr("truststore._openssl._CA_FILE_CANDIDATES", bundles)
    monkeypatch.setattr(trust, "monotonic", lambda: system.now)
    monkeypatch.setattr(http, "load_client", lambda _: system.context)

    def count(name):
        def counted(*arguments, **options):
            system.loads.append(threading.current_thread())
            load(*arguments, **options)

        load = getattr(ssl.SSLContext, name)
        monkeypatch.setattr(ssl.SSLContext, name, counted)

    count("load_verify_locations")
    return system


def install(system, place, *authorities):
    if place == "folder":
        for old in list(system.folder.iterdir()):
            old.unlink()
        for one in authorities:
            (system.folder / one.hashed_name).write_text(one.pem)
    else:
        getattr(system, place).write_text("".join(one.pem for one in authorities))


async def accepts(authority):
    async def answer(stream):
        await head(stream)
        await stream.send(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")

    async with scripted(answer, authority.server) as port:
        try:
            return (await http.HttpClient(f"https://localhost:{port}", None).request("GET", "")).status == 204
        except RelayUnavailable as exc:
            reason = exc.message
    assert "certificate is not trusted" in reason or "no trusted certificates" in reason
    return False


def test_the_bundles_are_those_of_truststore():
    from truststore._openssl import _CA_FILE_CANDIDATES

    assert list(trust.BUNDLES) == _CA_FILE_CANDIDATES


@pytest.mark.parametrize("present", list(product([False, True], repeat=3)), ids=str)
async def test_it_trusts_whom_truststore_does(system, authorities, present):
    for place, one, is_present in zip(("file", "folder", "bundle"), authorities, present, strict=True):
        if is_present:
            install(system, place, one)
    ours = [await accepts(one) for one in authorities]
    assert ours == [*present[:2], present == (False, False, True)]
    system.context = truststore.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    assert [await accepts(one) for one in authorities] == ours


@pytest.mark.parametrize("place", ["file", "folder", "bundle"])
async def test_a_new_ca_is_found_and_a_removed_one_dropped_at_most_once_a_minute(system, authorities, place):
    old, new, third = authorities
    install(system, place, old)
    assert await accepts(old)
    install(system, place, new, third)
    system.now = RELOAD_PAUSE_S - 1
    assert await accepts(old)
    assert await accepts(new) == (place == "folder")  # OpenSSL searches a folder for each unknown CA.
    assert len(system.loads) == 1
    system.now = RELOAD_PAUSE_S
    assert (await accepts(old), await accepts(new), len(system.loads)) == (False, True, 2)
    install(system, place, old)
    system.now = 2 * RELOAD_PAUSE_S + 1
    assert (await accepts(old), await accepts(new), len(system.loads)) == (True, False, 3)
    assert threading.current_thread() not in system.loads


@pytest.mark.parametrize("place", ["file", "folder", "bundle"])
async def test_unchanged_files_are_parsed_once_whatever_fails(system, authorities, place):
    install(system, place, authorities[0])
    for system.now in (0, RELOAD_PAUSE_S, 86_400):
        assert (await accepts(authorities[0]), await accepts(authorities[1])) == (True, False)
    assert len(system.loads) == 1


async def test_a_ca_is_dropped_from_a_list_of_folders(system, authorities, monkeypatch):
    monkeypatch.setenv("SSL_CERT_DIR", f"{system.bundle}:{system.folder}")
    install(system, "file", authorities[0])
    install(system, "folder", authorities[1])
    assert await accepts(authorities[1])
    install(system, "folder")
    system.now = RELOAD_PAUSE_S
    assert not await accepts(authorities[1])


async def test_a_damaged_bundle_trusts_nobody_until_it_is_mended(system, authorities):
    install(system, "bundle", one := authorities[0])
    assert await accepts(one)
    system.bundle.write_text("no certificate")
    system.now = RELOAD_PAUSE_S
    for _ in range(2):
        with pytest.raises(ssl.SSLError):
            system.context.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), False, "localhost")
    install(system, "bundle", one)
    assert await accepts(one)


async def test_without_variables_the_systems_bundle_and_folder_count(system, authorities, monkeypatch):
    monkeypatch.delenv("SSL_CERT_FILE")
    monkeypatch.delenv("SSL_CERT_DIR")
    monkeypatch.setattr(trust, "SYSTEM_FOLDER", str(system.folder))
    for place, one in zip(("file", "folder", "bundle"), authorities, strict=True):
        install(system, place, one)
    assert [await accepts(one) for one in authorities] == [False, True, True]


def test_a_connection_needs_a_name(system):
    with pytest.raises(ValueError, match="name of its server"):
        system.context.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO())
