"""Error kinds of the contract, provoked on the real process: kind, code, `retryable` and details."""

import json
import secrets
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import anyio
import pytest

from e2e.hosts import black_hole, close_stdin, nodes, peer_info, refusal, refused
from kukuri_sidecar import common_types
from kukuri_sidecar.wire.addr import EndpointAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.ticket import encode_ticket
from peers.sidecar import DEADLINE_S, LOOPBACK, PATIENCE, Json, Sidecar, node, sidecar

pytestmark = pytest.mark.anyio

STRANGER = "ab" * 32  # an endpoint id of nobody
NEEDS_THE_NODE = ["node.info", "node.ticket", "peer.list", "topic.list", "log.get"]
MAX_PAYLOAD = 4057  # the largest at the default of 4096 bytes per message

# --- fixtures -------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
async def ours() -> AsyncIterator[Sidecar]:
    """A node for tests that leave nothing behind; two topics at most, and nobody to ask for addresses."""
    timeout_ms = round(1_000 * PATIENCE)
    config = {"limits": {"topics": 2}, "connect": {"timeout_ms": timeout_ms}, "enable_dht": False}
    async with node(config=config) as host:
        yield host


@pytest.fixture
async def topic(ours: Sidecar) -> AsyncIterator[str]:
    """A joined, unsigned topic without neighbours."""
    topic_id = secrets.token_hex(32)
    await ours.join(topic_id, mode="auto")
    yield topic_id
    await ours.call("topic.leave", topic_id=topic_id)


# --- the wire -------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("line", "offset"),
    [(b'{"jsonrpc": "2.0", "id": 1, !}', 28), (b'"\xff"', 1), (b'{"id":' + b" " * (1 << 20), 1 << 20)],
    ids=["no JSON", "no UTF-8", "more than a MiB"],
)
@pytest.mark.virtual
async def test_a_broken_frame_costs_itself_and_nothing_else(ours: Sidecar, line: bytes, offset: int) -> None:
    await ours.send_raw(line + b"\n")
    assert await refusal(ours, "parse_error", None) == {"offset": offset}
    await ours.call("ping")


@pytest.mark.parametrize(
    "request_",
    [{"jsonrpc": "1.0", "id": 900, "method": "ping"}, {"jsonrpc": "2.0", "id": 900, "method": 7}, [], [1]],
)
@pytest.mark.virtual
async def test_json_that_is_no_request(ours: Sidecar, request_: Json) -> None:
    await ours.send_raw(json.dumps(request_).encode() + b"\n")
    details = await refusal(ours, "invalid_request", 900 if isinstance(request_, dict) else None)
    assert details["reason"]


@pytest.mark.virtual
async def test_an_unknown_method(ours: Sidecar) -> None:
    assert await refused(ours, "method_not_found", "topic.jion") == {}


@pytest.mark.parametrize(
    ("method", "params", "path"),
    [
        ("topic.leave", {}, "topic_id"),
        ("topic.leave", {"topic_id": "5a" * 32, "force": True}, "force"),
        ("topic.leave", {"topic_id": "5g" * 32}, "topic_id"),
        ("topic.join", {}, "topic"),
        ("topic.join", {"topic": "demo", "topic_id": "5a" * 32}, "topic"),
        ("topic.join", {"topic": "é" * 129}, "topic"),
        ("topic.join", {"topic": "demo", "bootstrap": [STRANGER, 7]}, "bootstrap[1]"),
        ("topic.join", {"topic": "demo", "max_message_bytes": 511}, "max_message_bytes"),
        ("topic.publish", {"topic_id": "5a" * 32, "payload_b64": "aGVsbG8"}, "payload_b64"),
        ("topic.publish", {"topic_id": "5a" * 32, "payload_b64": "", "scope": "world"}, "scope"),
        ("topic.list", {"topic_ids": ["5a" * 32, "x"]}, "topic_ids[1]"),
        ("topic.list", {"limit": 65}, "limit"),
        ("peer.list", {"cursor": "zz"}, "cursor"),
        ("peer.list", {"endpoint_id": STRANGER, "node_id": STRANGER}, "node_id"),
        ("peer.connect", {"peer": STRANGER, "timeout_ms": 0}, "timeout_ms"),
        ("peer.disconnect", {"endpoint_id": STRANGER[:-1]}, "endpoint_id"),
        ("node.ticket", {"kind": "qr"}, "kind"),
        ("provider.register", {"name": "Ours", "kinds": ["resolve"]}, "name"),
        ("provider.register", {"name": "ours", "kinds": []}, "kinds"),
        ("provider.register", {"name": "ours", "kinds": ["magic"]}, "kinds[0]"),
        ("provider.respond", {"request_id": 1 << 40}, "request_id"),
        ("provider.respond", {"request_id": 1, "items": [STRANGER] * 65}, "items"),
        ("events.subscribe", {"types": ["topic.*", "Topic"]}, "types[1]"),
        ("initialize", {"api_version": 1, "secret_key_hex": "0"}, "secret_key_hex"),
        ("initialize", {"api_version": 1, "data_dir": "here"}, "data_dir"),
        ("shutdown", {"deadline_ms": 5001}, "deadline_ms"),
    ],
)
@pytest.mark.virtual
async def test_params_are_refused_with_the_path(ours: Sidecar, method: str, params: Json, path: str) -> None:
    details = await refused(ours, "invalid_params", method, **params)
    assert details["path"] == path
    assert details["reason"]
    assert (await ours.call("topic.list"))["topics"] == []


@pytest.mark.virtual
async def test_params_by_position_are_refused(ours: Sidecar) -> None:
    await ours.send_raw(b'{"jsonrpc":"2.0","id":900,"method":"topic.leave","params":["5a"]}\n')
    assert (await refusal(ours, "invalid_params", 900))["path"] == ""


# --- life -----------------------------------------------------------------------------------------------


@pytest.mark.virtual
async def test_before_and_after_initialize() -> None:
    """A refused initialize leaves everything as it was; a second one beside the first is refused."""
    async with sidecar() as host:
        for method in NEEDS_THE_NODE:
            await refused(host, "not_initialized", method)
        for version in (0, 2):
            details = await refused(host, "protocol_mismatch", "initialize", api_version=version)
            assert details == {"supported": [common_types.API_VERSION]}
        first = await host.send("initialize", api_version=1, ephemeral=True, config=LOOPBACK)
        await refused(host, "already_initialized", "initialize", api_version=1, ephemeral=True)
        await host.answer(first)
        await refused(host, "already_initialized", "initialize", api_version=1, ephemeral=True)
        assert await host.call("node.info")


@pytest.mark.virtual
async def test_a_cancelled_request_is_answered_and_shared_work_goes_on(ours: Sidecar) -> None:
    with black_hole() as address:
        peer = f"{secrets.token_hex(32)}@{address}"
        cancelled, other = [await ours.send("peer.connect", peer=peer) for _ in range(2)]
        await ours.send_raw(b'{"jsonrpc":"2.0","method":"$/cancelRequest","params":{"id":%d}}\n' % cancelled)
        assert await refusal(ours, "cancelled", cancelled) == {}
        await refusal(ours, "dial_timeout", other)


@pytest.mark.virtual
async def test_an_initialize_that_is_cancelled_in_the_same_read_never_begins() -> None:
    """In the town, a coroutine that the sidecar never awaits also fails the test."""
    params = {"api_version": 1, "ephemeral": True, "config": LOOPBACK}
    start = {"jsonrpc": "2.0", "id": 100, "method": "initialize", "params": params}
    cancel = {"jsonrpc": "2.0", "method": "$/cancelRequest", "params": {"id": 100}}
    async with sidecar() as host:
        await host.send_raw(json.dumps([start, cancel]).encode() + b"\n")
        await refusal(host, "cancelled", 100)
        await host.initialize()


@pytest.mark.virtual
async def test_on_the_way_out_nothing_new_is_served() -> None:
    """What executes is cancelled, what comes is refused, ping answers to the end."""
    async with node() as host:
        with black_hole() as address:
            dial = await host.send("peer.connect", peer=f"{STRANGER}@{address}")
            shutdown = await host.send("shutdown")
            late = await host.send("node.info")
            ping = await host.send("ping")
            assert await refusal(host, "cancelled", dial) == {}
            assert await refusal(host, "shutting_down", late) == {}
            assert await host.answer(ping)
            assert (await host.answer(shutdown))["graceful"]
        assert await host.process.wait() == 0


# --- profile and configuration --------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("config", "field", "index"),
    [
        ({"bootstrap_peers": [STRANGER, "not-a-peer"]}, "bootstrap_peers", 1),
        ({"bootstrap_peers": [f"{STRANGER}@127.0.0.1:0"]}, "bootstrap_peers", 0),
        ({"max_peers": 2049}, "max_peers", None),
        ({"net": {"bind_v4": "here"}}, "net.bind_v4", None),
        ({"no_such_field": 1}, "no_such_field", None),
    ],
)
@pytest.mark.repeated
@pytest.mark.virtual
async def test_a_bad_configuration_changes_nothing(
    tmp_path: Path, config: Json, field: str, index: int | None
) -> None:
    """Not a file is left, the profile is free, and the next try works; at EOF it would be exit code 2."""
    profile = tmp_path / "profile"
    async with sidecar() as host:
        details = await refused(
            host, "invalid_config", "initialize", api_version=1, data_dir=str(profile), config=config
        )
        assert details == {"field": field, "index": index}
        assert [file.name for file in profile.glob("*") if file.stat().st_size and file.name != "lock"] == []
        await refused(host, "not_initialized", "node.info")
        answer = await host.call("initialize", api_version=1, data_dir=str(profile), config=LOOPBACK)
        assert answer["identity"] == "created"
        assert await close_stdin(host) == 0
    async with sidecar() as host:
        await refused(host, "invalid_config", "initialize", api_version=1, ephemeral=True, config=config)
        assert await close_stdin(host) == 2


async def test_a_socket_that_cannot_be_bound_is_a_matter_of_configuration() -> None:
    """A port that another program has, an address that is not ours: named, nothing held, exit code 2."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind(("127.0.0.1", 0))
        bind = f"127.0.0.1:{taken.getsockname()[1]}"
        async with sidecar() as host:
            config = {**LOOPBACK, "net": {"bind_v4": bind, "bind_v6": None}}
            details = await refused(
                host, "invalid_config", "initialize", api_version=1, ephemeral=True, config=config
            )
            assert details == {"field": "net.bind_v4", "index": None}
            taken.close()
            await host.call("initialize", api_version=1, ephemeral=True, config=config)
            assert (await host.call("node.info"))["bound"] == [bind]


async def test_a_profile_has_one_owner(tmp_path: Path) -> None:
    """The second process learns who it is and ends with code 3; the first one does not notice."""
    profile = str(tmp_path)
    async with node(data_dir=profile) as first, sidecar() as second:
        pid = first.process.pid
        for _ in range(2):
            details = await refused(second, "profile_in_use", "initialize", api_version=1, data_dir=profile)
            assert details == {"pid": pid}
        assert await close_stdin(second) == 3
        assert (await first.call("node.info")) == first.info


@pytest.mark.parametrize("content", [b"", b"{}", b'{"version":1,"secret_key_hex":"00"}', b"\xff\x00"])
@pytest.mark.repeated
async def test_a_corrupt_identity_is_never_replaced(tmp_path: Path, content: bytes) -> None:
    file = tmp_path / "identity.json"
    file.write_bytes(content)
    file.chmod(0o600)
    before = file.stat()
    async with sidecar() as host:
        details = await refused(
            host, "identity_corrupt", "initialize", api_version=1, data_dir=str(tmp_path), config=LOOPBACK
        )
        assert details == {}
        assert await close_stdin(host) == 4
    after = file.stat()
    assert file.read_bytes() == content
    assert (after.st_ino, after.st_mtime_ns, after.st_mode) == (
        before.st_ino,
        before.st_mtime_ns,
        before.st_mode,
    )


async def test_an_identity_that_others_can_read_is_refused(tmp_path: Path) -> None:
    async with sidecar() as host:
        await host.call("initialize", api_version=1, data_dir=str(tmp_path), config=LOOPBACK)
        assert await close_stdin(host) == 0
    (tmp_path / "identity.json").chmod(0o640)
    async with sidecar() as host:
        await refused(
            host, "identity_corrupt", "initialize", api_version=1, data_dir=str(tmp_path), config=LOOPBACK
        )
        (tmp_path / "identity.json").chmod(0o600)  # the operator mends it: no restart is needed
        answer = await host.call("initialize", api_version=1, data_dir=str(tmp_path), config=LOOPBACK)
        assert answer["identity"] == "loaded"


async def test_a_disk_that_refuses(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"")
    async with sidecar() as host:
        details = await refused(
            host, "storage_error", "initialize", api_version=1, data_dir=str(tmp_path / "file" / "profile")
        )
        assert details == {"operation": "open"}
        await host.call("initialize", api_version=1, data_dir=str(tmp_path / "other"), config=LOOPBACK)


# --- the feed -------------------------------------------------------------------------------------------


@pytest.mark.virtual
async def test_an_unknown_subscription(ours: Sidecar) -> None:
    number = (await ours.call("events.subscribe", types=["log"]))["subscription"]
    await ours.call("events.unsubscribe", subscription=number)
    assert await refused(ours, "unknown_subscription", "events.unsubscribe", subscription=number) == {}


# --- peers ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("peer", "segment"),
    [
        ("not-a-peer", "endpoint_id"),
        ("xy" * 32, "endpoint_id"),
        (STRANGER[:-2] + "@127.0.0.1:4433", "endpoint_id"),
        (STRANGER + "@127.0.0.1", "address"),
        (STRANGER + "@127.0.0.1:0", "address"),
        (STRANGER + "@127.0.0.1:65536", "address"),
        (STRANGER + "@::1:4433", "address"),
        (STRANGER + "@[::1:4433", "address"),
        (STRANGER + "@1.2.3:4433", "address"),
        (STRANGER + "@bad/host:4433", "address"),
        ("endpoint", "ticket"),
        ("endpointaaaa", "ticket"),
        ("endpoint!!!!", "ticket"),
    ],
)
@pytest.mark.virtual
async def test_a_malformed_peer_names_its_segment(ours: Sidecar, topic: str, peer: str, segment: str) -> None:
    details = await refused(ours, "invalid_peer", "peer.connect", peer=peer)
    assert (details["segment"], bool(details["reason"])) == (segment, True)
    details = await refused(ours, "invalid_peer", "topic.join", topic_id=topic, bootstrap=[STRANGER, peer])
    assert (details["segment"], details["index"]) == (segment, 1)
    assert await peer_info(ours, STRANGER) is None, "a refused list leaves nothing behind"


@pytest.mark.virtual
async def test_we_are_no_peer_of_ours(ours: Sidecar) -> None:
    details = await refused(ours, "invalid_peer", "peer.connect", peer=ours.address)
    assert details["segment"] == "endpoint_id"


@pytest.mark.parametrize("peer", [STRANGER, f"{'cd' * 32}@[::1]:4433"], ids=["id only", "family is off"])
@pytest.mark.virtual
async def test_nothing_dialable_is_known(ours: Sidecar, peer: str) -> None:
    assert await refused(ours, "no_addresses", "peer.connect", peer=peer) == {"source_errors": {}}


async def test_the_only_way_is_a_dead_relay() -> None:
    url = "http://127.0.0.1:9/"
    ticket = encode_ticket(EndpointAddr(EndpointId.from_hex(STRANGER), (), (url,)))
    async with node() as host:
        details = await refused(host, "relay_unavailable", "peer.connect", peer=ticket)
    assert details["url"] == url
    assert details["reason"]


@pytest.mark.virtual
async def test_no_source_knows_where_a_peer_is() -> None:
    """Each that was asked says why not; a DHT without bootstrap nodes is offline."""
    async with node() as host:
        details = await refused(host, "no_addresses", "peer.connect", peer=STRANGER)
        assert details == {"source_errors": {"dht": "offline"}}


async def test_a_name_server_that_does_not_answer() -> None:
    """A source that fails is data: its kind stands beside what others say."""
    with black_hole() as address:
        dns = {"servers": [address], "origins": ["test."], "timeout_ms": 200}
        async with node(config={"enable_dht": False, "dns": dns}) as host:
            details = await refused(
                host, "no_addresses", "discovery.resolve", endpoint_id=STRANGER, sources=["dns"]
            )
            assert details == {"source_errors": {"dns": "dns_failure"}}


@pytest.mark.virtual
async def test_a_peer_nobody_spoke_of(ours: Sidecar) -> None:
    assert await refused(ours, "unknown_peer", "peer.disconnect", endpoint_id="ef" * 32) == {}


# --- the network ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("timeout_ms", [100, 10_000], ids=["ours", "connect.timeout_ms"])
@pytest.mark.virtual
async def test_an_address_that_swallows_packets(ours: Sidecar, timeout_ms: int) -> None:
    endpoint_id = secrets.token_hex(32)
    with black_hole() as address:
        details = await refused(
            ours, "dial_timeout", "peer.connect", peer=f"{endpoint_id}@{address}", timeout_ms=timeout_ms
        )
        assert details == {"tried": [address]}
    event = await ours.wait("peer.state", endpoint_id=endpoint_id, state="disconnected")
    assert event["reason"] == "dial_timeout"
    row = await peer_info(ours, endpoint_id)
    assert row is not None
    assert (row["state"], row["last_error"]) == ("disconnected", "dial_timeout")
    assert row["retry_at_ms"] is not None


async def test_a_speaker_of_another_protocol(ours: Sidecar) -> None:
    """It answers every Initial by Version Negotiation (RFC 9000 section 17.2.1): only an unknown version."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        other.setblocking(False)
        peer = f"{STRANGER}@127.0.0.1:{other.getsockname()[1]}"
        dial = await ours.send("peer.connect", peer=peer)
        with anyio.fail_after(DEADLINE_S):
            await anyio.wait_readable(other)
        data, sender = other.recvfrom(2048)
        end = 6 + data[5]
        their_cid, our_cid = data[5:end], data[end : end + 1 + data[end]]
        other.sendto(b"\x80\0\0\0\0" + our_cid + their_cid + bytes.fromhex("1a2a3a4a"), sender)
        details = await refusal(ours, "handshake_failed", dial)
        assert details["reason"]


@pytest.mark.virtual
async def test_an_address_of_somebody_else(ours: Sidecar) -> None:
    async with node() as other:
        address = other.info["addresses"][0]["address"]
        details = await refused(ours, "identity_mismatch", "peer.connect", peer=f"{STRANGER}@{address}")
        assert details == {"expected": STRANGER, "found": other.endpoint_id}


@pytest.mark.virtual
async def test_a_full_house(ours: Sidecar) -> None:
    """max_peers holds inbound (we are refused) and outbound (we do not even try)."""
    async with nodes(2, config={"max_peers": 1}) as (full, other):
        await ours.call("peer.connect", peer=full.address)
        details = await refused(other, "refused", "peer.connect", peer=full.address)
        assert isinstance(details["reason"], str)
        details = await refused(full, "limit_reached", "peer.connect", peer=other.address)
        assert details == {"limit": "max_peers", "max": 1, "retry_at_ms": None}
        row = await peer_info(full, ours.endpoint_id)
        assert row is not None
        assert row["state"] == "connected", "established peers see no interruption"


# --- topics ---------------------------------------------------------------------------------------------


@pytest.mark.virtual
async def test_an_unknown_topic(ours: Sidecar) -> None:
    assert await refused(ours, "unknown_topic", "topic.leave", topic_id="5a" * 32) == {}
    assert await refused(ours, "unknown_topic", "topic.publish", topic_id="5a" * 32, payload_b64="") == {}


@pytest.mark.virtual
async def test_a_message_is_too_large_by_one_byte(ours: Sidecar, topic: str) -> None:
    for size in (MAX_PAYLOAD - 1, MAX_PAYLOAD):
        assert (await ours.publish(topic, bytes(size), if_isolated="queue"))["state"] == "queued"
        details = await refused_payload(ours, "no_neighbors", topic, size)
        assert details["state"] in ("joining", "isolated")
        assert details["next_attempt_at_ms"] > 0
    for if_isolated in ("error", "queue"):
        details = await refused_payload(
            ours, "message_too_large", topic, MAX_PAYLOAD + 1, if_isolated=if_isolated
        )
        assert details == {"limit": MAX_PAYLOAD, "size": MAX_PAYLOAD + 1}


async def refused_payload(host: Sidecar, kind: str, topic_id: str, size: int, **more: Any) -> Json:
    from base64 import b64encode

    payload = b64encode(bytes(size)).decode()
    return await refused(host, kind, "topic.publish", topic_id=topic_id, payload_b64=payload, **more)


@pytest.mark.parametrize("change", [{"mode": "raw"}, {"mode": "signed"}, {"max_message_bytes": 8192}])
@pytest.mark.virtual
async def test_a_joined_topic_keeps_its_mode_and_size(ours: Sidecar, topic: str, change: Json) -> None:
    assert await refused(ours, "mode_mismatch", "topic.join", topic_id=topic, **change) == {}
    again = await ours.join(topic, mode="auto", max_message_bytes=4096)
    assert (again["created"], again["mode"], again["max_payload_bytes"]) == (False, "auto", MAX_PAYLOAD)


# --- limits ---------------------------------------------------------------------------------------------


@pytest.mark.virtual
async def test_as_many_topics_as_allowed(ours: Sidecar) -> None:
    topics = [secrets.token_hex(32) for _ in range(3)]
    for topic_id in topics[:2]:
        assert (await ours.join(topic_id))["created"]
    assert await refused(ours, "limit_reached", "topic.join", topic_id=topics[2]) == {
        "limit": "topics",
        "max": 2,
        "retry_at_ms": None,
    }
    assert not (await ours.join(topics[0]))["created"], "a joined one can still be extended"
    await ours.call("topic.leave", topic_id=topics[0])
    assert (await ours.join(topics[2]))["created"]
    for topic_id in topics[1:]:
        await ours.call("topic.leave", topic_id=topic_id)


@pytest.mark.virtual
async def test_as_many_queued_messages_as_allowed(ours: Sidecar, topic: str) -> None:
    """63, 64, and the 65th is refused; leaving says of every queued one that it failed."""
    queued = [
        (await ours.publish(topic, bytes([index]), if_isolated="queue"))["message_id"] for index in range(64)
    ]
    details = await refused_payload(ours, "limit_reached", topic, 2, if_isolated="queue")
    assert details == {"limit": "queued_messages", "max": 64, "retry_at_ms": None}
    await ours.call("topic.leave", topic_id=topic)
    for message_id in queued:
        event = await ours.wait("topic.published", topic_id=topic, message_id=message_id)
        assert (event["state"], event["acked_by"]) == ("failed", 0)
    await ours.join(topic)


@pytest.mark.virtual
async def test_as_many_subscriptions_as_allowed() -> None:
    async with sidecar() as host:
        numbers = [(await host.call("events.subscribe"))["subscription"] for _ in range(16)]
        details = await refused(host, "limit_reached", "events.subscribe")
        assert details == {"limit": "subscriptions", "max": 16, "retry_at_ms": None}
        await host.call("events.unsubscribe", subscription=numbers[3])
        assert (await host.call("events.subscribe"))["subscription"] not in numbers


@pytest.mark.alone
async def test_more_messages_per_second_than_allowed() -> None:
    """Twice the rate at once, then one when its time has come, not earlier."""
    async with node(config={"limits": {"publish_per_s": 2}}) as host:
        await host.join("5a" * 32)
        for index in range(4):
            await host.publish("5a" * 32, bytes([index]), if_isolated="queue")
        details = await refused_payload(host, "rate_limited", "5a" * 32, 1, if_isolated="queue")
        assert 0 < details["retry_after_ms"] <= 501
        await anyio.sleep(details["retry_after_ms"] / 1000)
        await host.publish("5a" * 32, b"in time", if_isolated="queue")
        await refused_payload(host, "rate_limited", "5a" * 32, 1, if_isolated="queue")
