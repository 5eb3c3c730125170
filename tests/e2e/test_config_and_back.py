"""After any field of the configuration was changed and changed back, the node is reachable as before."""

import json

import anyio
import pytest

from e2e.hosts import health_of, ticket_of, until
from lab.net import lab, needs_lab
from peers.serve import serving
from peers.sidecar import ROOT, RpcError, node

pytestmark = [pytest.mark.anyio, pytest.mark.net, pytest.mark.long, needs_lab]

SCHEMAS = json.loads((ROOT / "rpc-schema" / "openrpc.json").read_text())["components"]["schemas"]
NOBODY = "03a107bff3ce10be1d70dd18e74bc09967e4d6309ba50d5f1ddc8664125531b8"
# The schema gives the values of switches, choices and numbers. A new field of text fails until it is listed.
TEXTS = {
    "bootstrap_peers": [f"{NOBODY}@127.0.0.1:9"],
    "keepers": [NOBODY],
    "former_keepers": [NOBODY],
    "net.bind_v4": "127.0.0.2:0",
    "net.bind_v6": "[::1]:0",
    "net.advertise": ["10.201.250.1:5"],
    "net.proxy_url": "http://127.0.0.1:9",
    "dht.bootstrap_nodes": ["127.0.0.1:9"],
    "dns.origins": ["example.test."],
    "dns.public_fallback": False,
    "dns.servers": ["127.0.0.1:9"],
    "pkarr.relays": ["http://127.0.0.1:9"],
    "local.interfaces": ["lo"],
    "relay.urls": ["http://127.0.0.1:9/"],
    "relay.token": "secret",
    "gossip.mode": "raw",
    "rendezvous.schemes": ["tracker"],
    "rendezvous.pkarr": True,
    "log.modules": ["node.topics=debug"],
}


def changes(schema, now, path=()):
    """Yield (path, another value, the present one) for every field."""
    for name, field in schema["properties"].items():
        here, value = (*path, name), now[name]
        if reference := field.get("$ref") or field.get("allOf", [{}])[0].get("$ref"):
            yield from changes(SCHEMAS[reference.rpartition("/")[2]], value, here)
        elif "enum" in field:
            yield from ((here, other, value) for other in field["enum"] if other != value)
        elif isinstance(value, bool):
            yield here, not value, value
        elif isinstance(value, int):
            yield here, min(field["maximum"], 2 * value) if value else min(field["maximum"], 10_000), value
        else:
            yield here, TEXTS[".".join(here)], value


def patch(path, value):
    return {path[0]: patch(path[1:], value)} if path else value


async def test_every_field_can_be_changed_and_changed_back():
    async def connect(caller, peer):
        try:
            return (await caller.call("peer.connect", peer=peer, timeout_ms=2_000))["path"]
        except RpcError:
            await anyio.sleep(0.25)  # The new record may not be out yet.

    async def assert_reachable(after):
        await health_of(one, "relay", "ok")
        for caller, peer, path in (
            (relayed, one.endpoint_id, "relay"),
            (direct, await ticket_of(one, include="direct"), "direct"),
        ):
            assert await until(lambda c=caller, p=peer: connect(c, p), f"{path} way after {after}") == path
            await caller.call("peer.send", endpoint_id=one.endpoint_id, payload_b64="aGk=")
            await caller.call("peer.disconnect", endpoint_id=one.endpoint_id, forget=True)

    with lab() as net:
        host = net.host()
        at = host.address
        config = {
            "net": {"bind_v4": f"{at}:0", "bind_v6": "off"},
            "relay": {"urls": [f"http://{at}/"]},
            "pkarr": {"relays": [f"http://{at}:8080"]},
            "dns": {"servers": [f"{at}:53"], "origins": ["iroh.test."]},
            # The callers come more often than strangers may.
            "limits": {"handshakes_per_s": 1_000},
        }
        by_id = config | {"relay": {"mode": "only", "urls": [f"http://{at}/"]}, "pkarr": {"relays": []}}
        async with (
            serving("relay", "--bind", f"{at}:80", prefix=host.prefix),
            serving("pkarr-relay", "--bind", f"{at}:8080", "--dns", f"{at}:53", prefix=host.prefix),
            node(prefix=host.prefix, config=config) as one,
            node(prefix=host.prefix, config=by_id) as relayed,
            node(prefix=host.prefix, config={"net": config["net"]}) as direct,
        ):
            await assert_reachable("the start")
            before = (await one.call("config.get"))["config"]
            for path, other, value in changes(SCHEMAS["Config"], before):
                for each in (other, value):
                    assert (await one.call("config.set", patch=patch(path, each)))["changed"] == [
                        ".".join(path)
                    ]
                await assert_reachable(f"{path} = {other}")
            assert (await one.call("config.get"))["config"] == before
