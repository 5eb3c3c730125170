"""Whatever is logged, at any level: never a key, a topic's secret, a payload or what a damaged file held."""

import base64
import json
import secrets
from pathlib import Path
from typing import Any

import pytest

from e2e.hosts import meet, refused
from kukuri_sidecar.wire.keys import SecretKey
from peers.sidecar import LOOPBACK, RpcError, Sidecar, sidecar

pytestmark = pytest.mark.anyio


class Secrets:
    """Makes secrets and knows every form in which they might turn up again."""

    def __init__(self) -> None:
        self.forms: dict[str, str] = {}

    def key(self, name: str) -> str:
        value = secrets.token_hex(32)
        self.forms |= {f"{name}, hex": value[:32], f"{name}, base64": _b64(bytes.fromhex(value))[:24]}
        return value

    def text(self, name: str) -> bytes:
        value = f"secret-{secrets.token_hex(12)}".encode()
        self.forms |= {name: value.decode(), f"{name}, base64": _b64(value)[:24], f"{name}, hex": value.hex()}
        return value

    def found_in(self, *hosts: Sidecar) -> set[str]:
        said = "\n".join(line for host in hosts for line in host.log)
        said += json.dumps([event for host in hosts for event in host.events if event["type"] == "log"])
        return {name for name, form in self.forms.items() if form in said}


def _b64(value: bytes) -> str:
    return base64.b64encode(value).decode()


async def try_all(host: Sidecar, *calls: tuple[str, dict[str, Any]]) -> None:
    """Make calls that fail in one way or another; their texts may not repeat what they were given either."""
    for method, params in calls:
        try:
            await host.call(method, **params)
        except RpcError as exc:
            host.log.append(f"{exc} {exc.details}")


async def test_no_secret_is_ever_logged(tmp_path: Path) -> None:
    known = Secrets()
    payload, topic_secret = known.text("payload"), known.text("secret of a topic")
    identity = known.key("identity")
    damaged = tmp_path / "damaged"
    damaged.mkdir(mode=0o700)
    half = json.dumps({"version": 1, "secret_key_hex": known.key("damaged identity")})[:-2]
    (damaged / "identity.json").write_text(half)
    (damaged / "identity.json").chmod(0o600)
    broken = tmp_path / "broken"
    broken.mkdir(mode=0o700)
    remembered = {"version": 1, "topics": [{"topic_id": "zz", "rendezvous": {"secret_b64": 7}}]}
    remembered["later"] = known.text("damaged cache").decode()
    (broken / "topics.json").write_text(json.dumps(remembered))
    config = {**LOOPBACK, "log": {"level": "debug"}}
    arguments = ("--log-level", "debug")
    async with sidecar(*arguments) as a, sidecar(*arguments) as b:
        await a.call("events.subscribe", types=["*"])
        await refused(a, "identity_corrupt", "initialize", api_version=1, data_dir=str(damaged))
        start = {"api_version": 1, "ephemeral": True}
        await try_all(
            a,
            ("initialize", start | {"secret_key_hex": known.key("a key too long") + "00"}),
            ("initialize", start | {"config": {"bootstrap_peers": [known.key("a key as a peer") + "@"]}}),
        )
        await a.initialize(secret_key_hex=identity, data_dir=str(broken), config=config)
        await b.initialize(config=config)
        topic = secrets.token_hex(32)
        rendezvous = {"schemes": ["announce", "tracker"], "secret_b64": _b64(topic_secret)}
        await meet(topic, a, b, rendezvous=rendezvous, mode="signed", remember=True)
        room = await a.call("topic.join", topic="staff", password=known.text("password").decode())
        invited = await a.call("topic.invite", topic_id=room["topic_id"])
        known.forms["invitation"] = invited["invitation"][:64]
        await b.call("topic.join", **invited)
        await a.publish(topic, payload)
        await b.wait("topic.message", topic_id=topic)
        await try_all(
            a,
            ("topic.publish", {"topic_id": topic, "payload_b64": _b64(payload) + "!"}),
            ("topic.publish", {"topic_id": topic, "payload_b64": _b64(payload * 200)}),
            ("topic.join", {"topic_id": topic, "rendezvous": {"secret_b64": _b64(topic_secret) + "!"}}),
            ("config.set", {"patch": {"log": {"level": topic_secret.decode()}}}),
        )
        await a.send_raw(b'{"jsonrpc":"2.0","id":7,"method":"topic.publish","payload":"' + payload + b"\n")
        await b.call("identity.rotate")
        lines = (await a.call("log.get", level="debug", limit=1000))["lines"]
        assert len(lines) > 5, "there was something to look through"
        a.log.append(json.dumps(lines))
        await a.call("shutdown")
    assert known.found_in(a, b) == set()
    b.log.append(_b64(payload))
    assert known.found_in(a, b) == {"payload, base64"}, "it would have been found"
    assert SecretKey(bytes.fromhex(identity)).endpoint_id.hex() == a.endpoint_id
