"""Tickets, ids and addresses in the forms in which they leave chat programs."""

import json
import textwrap
from collections.abc import AsyncIterator, Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from e2e.hosts import black_hole, new_topic, nodes, refused
from kits.terminal_kit import NOBODY, run
from kukuri_sidecar.assembly.servers.dht_server import check_options
from kukuri_sidecar.common_types import MAX_PEER_TEXT_CHARS
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.wire.addr import EndpointAddr, SocketAddr
from kukuri_sidecar.wire.base_n import encode_base32
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.pasted import clean_address, clean_peer
from kukuri_sidecar.wire.ticket import encode_ticket, parse_peer
from peers.sidecar import RpcError, Sidecar, node

Paste = Callable[[str], str]

ID = EndpointId.from_hex(NOBODY)
TICKET = encode_ticket(EndpointAddr(ID, (SocketAddr("127.0.0.1", 4433),), ("http://127.0.0.1:3340/",)))
PEERS = [TICKET, NOBODY, encode_base32(ID), f"{NOBODY}@127.0.0.1:4433", f"{NOBODY}@[::1]:4433"]

FORMS: dict[str, Paste] = {
    "spaces": " \t{} ".format,
    "CRLF": "{}\r\n".format,
    "no-break and ideographic space": "\xa0{}\u3000".format,
    "wrapped": lambda text: "\r\n  ".join(textwrap.wrap(text, 7)),
    "line separators": "\u2028".join,
    "zero-width spaces": "\u200b".join,
    "joiners": "\u200c\u200d\u2060".join,
    "soft hyphens": "\xad".join,
    "BOM": "\ufeff{}".format,
    "direction controls": "\u200e\u2066\u202a{}\u202c\u2069".format,
    "quotes": "\"'{}'\"".format,
    "curly quotes": "\u201c\u2018{}\u2019\u201d".format,
    "guillemets": "\xab\u202f{}\u202f\xbb".format,
    "code block": "```\n{}\n```".format,
    "bold": "**{}**".format,
    "corner brackets": "\u300c{}\u300d".format,
    "angle brackets": "<{}>".format,
    "square brackets": "[{}]".format,
    "full-width parentheses": "\uff08{}\uff09".format,
    "full stop": "{}.".format,
    "comma": "{},".format,
    "ideographic full stop": "{}\u3002".format,
    "ideographic dots": lambda text: text.replace(".", "\u3002"),
    "upper case": str.upper,
    "full width": lambda text: "".join(chr(ord(char) + 0xFEE0) for char in text),
    "several": lambda text: f" \u300c{text.upper()}\u200b\u300d\u3002\n",
}
PEER_FORMS: dict[str, Paste] = {
    **FORMS,
    "own line": "a friend can join with --peer {}\n".format,
    "own line forwarded": '[12:30] @aki: "A friend can join with \u2014peer {}".'.format,
    "option": "--peer='{}'".format,
}
REFUSED = [
    (TICKET[:-9], "ticket", "copy all of it"),
    (f"{TICKET[:30]}\u2026{TICKET[-8:]}", "ticket", "copy all of it"),
    (TICKET[3:], "endpoint_id", "copy all of it"),
    (NOBODY[:-1], "endpoint_id", "63 given: copy all of it"),
    (f"{TICKET}\n{TICKET}", "ticket", "several tickets"),
    ("127.0.0.1:4433", "endpoint_id", "<id>@host:port expected"),
    (f"{NOBODY}@::1]:4433", "address", "brackets"),
    (f"{NOBODY}@127.0.0.1:443 (2)", "address", "port"),
    (f"{NOBODY}@127.0.0.1:443\xb2", "address", "port"),
    ("\u300c \u300d", "endpoint_id", "0 given"),
]

every_form = pytest.mark.parametrize("paste", FORMS.values(), ids=FORMS.keys())
every_peer_form = pytest.mark.parametrize("paste", PEER_FORMS.values(), ids=PEER_FORMS.keys())


@every_peer_form
def test_a_pasted_peer_is_the_original(paste: Paste) -> None:
    assert [clean_peer(paste(peer)) for peer in PEERS] == PEERS


@every_form
def test_every_address_field_takes_pasted_text(paste: Paste) -> None:
    def read(write: Paste) -> object:
        both = v4, v6 = [write("127.0.0.1:4433"), write("[::1]:4433")]
        layer = {
            "bootstrap_peers": [write(peer) for peer in PEERS],
            "net": {"bind_v4": v4, "bind_v6": v6, "advertise": both},
            "dht": {"bootstrap_nodes": both},
            "dns": {"servers": both},
        }
        return resolve({"user": layer}), check_options(bind=v6, bootstrap=both, nodes=1, dead=0, delay_ms=0)

    assert read(paste) == read(str)


@pytest.mark.parametrize("host", ["my--peer.example", "_Node.Example.", "[::ffff:1.2.3.4]"])
def test_valid_text_is_unchanged(host: str) -> None:
    assert clean_peer(f"{NOBODY}@{host}:1") == f"{NOBODY}@{host}:1"


@pytest.mark.parametrize("text", [" 127.0.0.1:1", "127.0.0.1\uff1a1", "<127.0.0.1:1>"])
def test_the_parser_of_network_data_stays_strict(text: str) -> None:
    assert clean_address(text) == "127.0.0.1:1"
    with pytest.raises(DecodeError):
        SocketAddr.parse(text)


@given(st.binary(min_size=32, max_size=32))
def test_a_ticket_cut_anywhere_says_copy_all_of_it(key: bytes) -> None:
    ticket = encode_ticket(EndpointAddr(EndpointId(key), (SocketAddr("::1", 1),), ("https://a.example/",)))
    for length in range(len(ticket)):
        with pytest.raises(DecodeError, match="copy all of it"):
            parse_peer(clean_peer(ticket[:length]))


@pytest.mark.parametrize(("text", "segment", "reason"), REFUSED)
def test_the_codec_names_the_cause(text: str, segment: str, reason: str) -> None:
    with pytest.raises(DecodeError, match=f"^{segment}: .*{reason}"):
        parse_peer(clean_peer(text))


@pytest.mark.parametrize("excess", [-1, 0, 1])
def test_text_above_the_bound_is_not_cleaned(excess: int) -> None:
    text = TICKET.rjust(MAX_PEER_TEXT_CHARS + excess)
    assert clean_peer(text) == clean_address(text) == (text if excess > 0 else TICKET)


@pytest.fixture(scope="module")
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(scope="module")
async def pair() -> AsyncIterator[list[Sidecar]]:
    async with nodes(2, config={"enable_dht": False}) as hosts:
        yield hosts


@pytest.fixture(scope="module")
async def ours() -> AsyncIterator[Sidecar]:
    async with node(config={"enable_dht": False}) as host:
        yield host


@pytest.mark.anyio
class TestRpc:
    @every_peer_form
    @pytest.mark.virtual
    async def test_peers(self, pair: list[Sidecar], paste: Paste) -> None:
        ours, friend = pair
        ticket = (await friend.call("node.ticket", kind="iroh"))["ticket"]
        topic = new_topic()
        for text in map(paste, (ticket, friend.address, friend.endpoint_id)):
            assert (await ours.call("peer.connect", peer=text))["endpoint_id"] == friend.endpoint_id
            assert (await ours.call("peer.set", endpoint_id=text, pinned=True))["pinned"]
            (row,) = (await ours.call("peer.list", endpoint_id=text))["peers"]
            assert row["endpoint_id"] == friend.endpoint_id
        for text in map(paste, PEERS):
            await refused(friend, "unknown_peer", "peer.disconnect", endpoint_id=text)
            await refused(friend, "no_addresses", "discovery.resolve", endpoint_id=text)
        await ours.join(topic, paste(NOBODY))
        (row,) = (await ours.call("topic.list", topic_ids=[topic]))["topics"]
        assert row["missing_bootstrap"] == [NOBODY]
        await ours.call("topic.leave", topic_id=topic)

    @every_peer_form
    @pytest.mark.virtual
    async def test_answers_of_providers(self, pair: list[Sidecar], paste: Paste) -> None:
        ours, friend = pair
        await friend.call("provider.register", name="list", kinds=["resolve"])
        request = await friend.send("discovery.resolve", endpoint_id=paste(ours.address))
        asked = await friend.wait("provider.request", endpoint_id=ours.endpoint_id)
        await friend.call("provider.respond", request_id=asked["request_id"], items=[paste(ours.address)])
        (row,) = (await friend.answer(request))["addresses"]
        assert f"{ours.endpoint_id}@{row['address']}" == ours.address
        await friend.call("provider.unregister", name="list")

    @every_form
    @pytest.mark.virtual
    async def test_topic_ids(self, ours: Sidecar, paste: Paste) -> None:
        topic = new_topic()
        text = paste(topic)
        number = (await ours.call("events.subscribe", topic_ids=[text]))["subscription"]
        assert (await ours.join(text, mode="signed", history={}))["topic_id"] == topic
        await ours.wait("topic.state", topic_id=topic, subscription=number)
        assert (await ours.call("topic.history", topic_id=text))["messages"] == []
        with pytest.raises(RpcError, match="no_neighbors"):  # A stored message would make the leave wait.
            await ours.publish(text, b"hi", keep=False)
        assert len((await ours.call("topic.list", topic_ids=[text]))["topics"]) == 1
        assert (await ours.call("peer.list", topic_id=text))["peers"] == []
        assert (await ours.call("topic.leave", topic_id=text))["state"] == "left"
        await ours.call("events.unsubscribe", subscription=number)

    @every_form
    @pytest.mark.virtual
    async def test_configuration(self, ours: Sidecar, paste: Paste) -> None:
        with black_hole() as address:
            await ours.call("config.set", patch={"dht": {"bootstrap_nodes": [paste(address)]}})
            assert (await ours.call("config.get"))["config"]["dht"]["bootstrap_nodes"] == [address]

    @pytest.mark.virtual
    async def test_refusals(self, ours: Sidecar) -> None:
        for text, segment, reason in REFUSED:
            details = await refused(ours, "invalid_peer", "peer.connect", peer=text)
            assert details["segment"] == segment
            assert reason in details["reason"]


@pytest.mark.parametrize("text", [PEER_FORMS["own line"](TICKET), FORMS["full width"](PEERS[-1])])
@pytest.mark.long
def test_resolve_takes_a_ticket_and_an_address(text: str) -> None:
    assert json.loads(run("resolve", text, "--json").stdout)["endpoint_id"] == NOBODY


@pytest.mark.long
def test_the_command_line_says_copy_all_of_it() -> None:
    ended = run("doctor", "--peer", FORMS["several"](TICKET[:-9]))
    assert ended.returncode == 2
    assert "copy all of it" in ended.stderr
