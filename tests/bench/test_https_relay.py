"""The relay of the rows of peak memory: a sidecar connects by https, and a benchmark notices if not."""

import json
from contextlib import contextmanager
from pathlib import Path

import pytest

from bench.host import Host, Program, request
from bench.https_relay import https_relay, system_bundle
from peers.launcher import from_source
from peers.sidecar import LOOPBACK

pytestmark = [pytest.mark.long, pytest.mark.needs("openssl")]


@pytest.fixture(scope="module")
def relay():
    with https_relay() as relay:
        yield relay


@contextmanager
def calling(relay, *prefix):
    """Yield a function that calls `node.info` of a sidecar which is told to use the relay."""
    config = LOOPBACK | {"relay": {"urls": [relay.url]}}
    with Host(Program([*prefix, *from_source()], b"")) as host:
        host.call(request("initialize", {"api_version": 1, "ephemeral": True, "config": config}))
        yield lambda: json.loads(host.call(request("node.info")))["result"]


@pytest.mark.parametrize("unused", ["SSL_CERT_FILE", "SSL_CERT_DIR"])
def test_each_form_of_the_trust_store_is_enough(relay, unused, tmp_path):
    assert relay.url.startswith("https://")
    with calling(relay, *relay.trusting, f"{unused}={tmp_path / 'none'}") as info:
        relay.require_home(info)


def test_the_systems_certificates_stay(relay):
    places = dict(one.split("=", 1) for one in relay.trusting[1:])
    assert Path(places["SSL_CERT_FILE"]).read_bytes().startswith(system_bundle().read_bytes())
    own = {one.name for one in Path("/etc/ssl/certs").glob("*.0") if one.exists()}
    assert {one.name for one in Path(places["SSL_CERT_DIR"]).glob("*.0")} > own


def test_a_sidecar_that_cannot_connect_fails_the_benchmark(relay):
    with calling(relay) as info, pytest.raises(RuntimeError, match="expected a connection to the relay"):
        relay.require_home(info, within_s=2)
