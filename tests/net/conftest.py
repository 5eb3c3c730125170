"""Tests of drivers run on every supported event loop: asyncio and trio."""

from __future__ import annotations

import ssl
import subprocess
from pathlib import Path

import pytest

from kits.needs import require
from kukuri_sidecar.net import http


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Create a self-signed certificate for `localhost`, with its key."""
    require("openssl")
    path = tmp_path_factory.mktemp("tls") / "both.pem"
    options = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost"
    alternative = ["-addext", "subjectAltName=DNS:localhost"]
    subprocess.run(
        ["openssl", *options.split(), *alternative, "-keyout", path, "-out", path],
        check=True,
        capture_output=True,
    )
    return path


@pytest.fixture
def trusted(certificate: Path, monkeypatch: pytest.MonkeyPatch) -> ssl.SSLContext:
    """Return the server's TLS context; the system trusts its certificate during the test."""
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    http.load_client.cache_clear()
    monkeypatch.setattr(http, "load_client", http.load_client.__wrapped__)  # without the cached context
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    return context
