"""The DNS client against servers with scripted responses; tests/interop uses real ones."""

from __future__ import annotations

import socket
import struct
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from random import Random, getrandbits

import anyio
import dns.flags
import dns.message
import dns.rcode
import dns.rrset
import pytest
from anyio.abc import SocketStream

from kukuri_sidecar.errors import DnsFailure
from kukuri_sidecar.net import dns as client
from kukuri_sidecar.net import hosts
from kukuri_sidecar.net import name_servers as resolv_conf
from kukuri_sidecar.net.dns import look_up_txt
from kukuri_sidecar.net.name_servers import MAX_SERVERS, system_servers
from kukuri_sidecar.net.udp import Address
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.wire.addr import HostPort
from kukuri_sidecar.wire.dns_message import MAX_TXT_STRINGS

pytestmark = pytest.mark.anyio

NAME = "_iroh.key.example"
TIMEOUT_S = 20.0  # far more than a busy machine needs; only tests of silent servers wait that long

Answer = Callable[[dns.message.Message, bool], bytes | list[bytes] | None]


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


class Server:
    """A DNS server on loopback, UDP and TCP on one port; records how it was queried."""

    def __init__(self, answer: Answer) -> None:
        self._answer = answer
        self.asked: list[str] = []
        self.ids: list[int] = []
        self.ports: list[int] = []
        self.address: Address = ("", 0)
        self.is_rude = False  # resets TCP connections

    def reply(self, data: bytes, by_tcp: bool) -> list[bytes]:
        question = dns.message.from_wire(data)
        self.asked.append("tcp" if by_tcp else "udp")
        self.ids.append(question.id)
        answer = self._answer(question, by_tcp)
        return answer if isinstance(answer, list) else [answer] if answer else []

    async def by_udp(self, udp: anyio.abc.UDPSocket) -> None:
        async for data, asker in udp:
            self.ports.append(asker[1])
            for reply in self.reply(data, False):
                await udp.sendto(reply, *asker)

    async def by_tcp(self, stream: SocketStream) -> None:
        async with stream:
            data = await stream.receive()
            if self.is_rude:
                tcp = stream.extra(anyio.abc.SocketAttribute.raw_socket)
                tcp.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                return
            for reply in self.reply(data[2:], True):
                await stream.send(len(reply).to_bytes(2, "big") + reply)


@asynccontextmanager
async def serving(answer: Answer) -> AsyncIterator[Server]:
    server = Server(answer)
    while True:
        udp = await anyio.create_udp_socket(socket.AF_INET, local_host="127.0.0.1")
        port = udp.extra(anyio.abc.SocketAttribute.local_port)
        try:
            listener = await anyio.create_tcp_listener(local_host="127.0.0.1", local_port=port)
            break
        except OSError:  # free for UDP, taken for TCP
            await udp.aclose()
    server.address = ("127.0.0.1", port)
    async with udp, listener, anyio.create_task_group() as tasks:
        tasks.start_soon(server.by_udp, udp)
        tasks.start_soon(listener.serve, server.by_tcp)
        yield server
        tasks.cancel_scope.cancel()


def found(question: dns.message.Message, text: str = "addr=127.0.0.1:7") -> bytes:
    answer = dns.message.make_response(question)
    answer.answer.append(dns.rrset.from_text(question.question[0].name, 30, "IN", "TXT", f'"{text}"'))
    return answer.to_wire()


def truncated(question: dns.message.Message) -> bytes:
    answer = dns.message.make_response(question)
    answer.flags |= dns.flags.TC
    return answer.to_wire()


def refusing(question: dns.message.Message, rcode: dns.rcode.Rcode) -> bytes:
    answer = dns.message.make_response(question)
    answer.set_rcode(rcode)
    return answer.to_wire()


async def ask(*servers: Server, timeout_s: float = TIMEOUT_S, rng: Random | None = None) -> str | None:
    addresses = [server.address for server in servers]
    message = await look_up_txt(
        NAME, addresses, timeout_s=timeout_s, rng=rng or Random(getrandbits(64)), tally=Tally()
    )
    return message.records[0].strings[0].decode() if message else None


async def test_an_answer_is_found() -> None:
    def answer(question: dns.message.Message, _: bool) -> bytes:
        assert (question.flags, question.payload) == (dns.flags.RD, 1_232)
        return found(question)

    async with serving(answer) as server:
        assert await ask(server) == "addr=127.0.0.1:7"
        assert server.asked == ["udp"]


async def test_ids_and_ports_cannot_be_guessed() -> None:
    async with serving(lambda question, _: found(question)) as server:
        for _ in range(8):
            await ask(server)
        assert len(set(server.ids)) > 1
        assert len(set(server.ports)) > 1


async def test_a_truncated_answer_is_fetched_by_tcp() -> None:
    async with serving(lambda q, by_tcp: found(q, "x" * 250) if by_tcp else truncated(q)) as server:
        assert await ask(server) == "x" * 250
        assert server.asked == ["udp", "tcp"]


async def test_forged_answers_are_no_answers() -> None:
    """A wrong id, a wrong name, a query instead of a response, garbage; then the valid response."""

    def answer(question: dns.message.Message, _: bool) -> list[bytes]:
        true = found(question)
        wrong_id = bytes((true[0] ^ 1,)) + true[1:]
        other = dns.message.make_query("_iroh.other.example", "TXT", id=question.id)
        return [b"", b"garbage", wrong_id, found(other, "forged"), question.to_wire(), true]

    async with serving(answer) as server:
        assert await ask(server) == "addr=127.0.0.1:7"
        assert len(server.asked) == 1


async def test_a_silent_server_holds_nobody_up() -> None:
    async with serving(lambda *_: None) as silent, serving(lambda question, _: found(question)) as server:
        assert await ask(silent, server) == "addr=127.0.0.1:7"


async def test_a_server_that_fails_is_not_the_last_word() -> None:
    async with (
        serving(lambda question, _: refusing(question, dns.rcode.SERVFAIL)) as broken,
        serving(lambda question, _: found(question)) as server,
    ):
        assert await ask(broken, server) == "addr=127.0.0.1:7"


async def test_where_udp_is_dropped_tcp_is_tried() -> None:
    """A firewall drops UDP silently."""
    async with serving(lambda question, by_tcp: found(question) if by_tcp else None) as server:
        assert await ask(server) == "addr=127.0.0.1:7"
        assert server.asked[-1] == "tcp"


async def test_where_a_firewall_refuses_udp_tcp_is_taken_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """`send` fails with EPERM."""

    class Walled(socket.socket):
        def send(self, *_: object) -> int:
            if self.type == socket.SOCK_DGRAM:
                raise PermissionError(1, "Operation not permitted")
            return super().send(*_)  # type: ignore[arg-type]

    async with serving(lambda question, _: found(question)) as server:
        monkeypatch.setattr(socket, "socket", Walled)
        assert await ask(server) == "addr=127.0.0.1:7"
        assert server.asked == ["tcp"]


async def test_no_is_an_answer_once_every_server_has_said_it() -> None:
    async with (
        serving(lambda question, _: refusing(question, dns.rcode.NXDOMAIN)) as one,
        serving(lambda question, _: refusing(question, dns.rcode.NOERROR)) as other,
    ):
        assert await ask(one, other) is None
        assert (len(one.asked), len(other.asked)) == (1, 1)


@pytest.fixture
def hasty(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "STARTS_S", (0.0, 0.01))


@pytest.mark.usefixtures("hasty")
async def test_windows_calls_a_refusal_a_reset(monkeypatch: pytest.MonkeyPatch) -> None:
    class Windows(socket.socket):
        def recv(self, *_: int) -> bytes:
            raise ConnectionResetError(10054, "Eine vorhandene Verbindung wurde vom Remotehost geschlossen")

    async with serving(lambda question, _: found(question)) as server:
        monkeypatch.setattr(socket, "socket", Windows)
        with pytest.raises(DnsFailure) as caught:
            await ask(server)
        assert caught.value.details["reason"] == "Connection refused"
        monkeypatch.undo()


@pytest.mark.usefixtures("hasty")
async def test_failures_have_a_reason() -> None:
    async with serving(lambda question, _: refusing(question, dns.rcode.REFUSED)) as server:
        with pytest.raises(DnsFailure) as caught:
            await ask(server)
        assert caught.value.details == {"server": "127.0.0.1", "reason": "rcode 5"}
    with pytest.raises(DnsFailure) as caught:  # the server has stopped
        await ask(server)
    assert caught.value.details == {"server": "127.0.0.1", "reason": "Connection refused"}
    async with serving(lambda question, _: truncated(question)) as server:
        server.is_rude = True
        with pytest.raises(DnsFailure) as caught:
            await ask(server)
        assert caught.value.details == {"server": "127.0.0.1", "reason": "connection closed"}
    async with serving(lambda *_: None) as server:
        with pytest.raises(DnsFailure) as caught:
            await ask(server, timeout_s=0.05)
        assert caught.value.details == {"server": "127.0.0.1", "reason": "timeout"}


@pytest.mark.usefixtures("hasty")
async def test_an_endless_answer_by_tcp_is_not_read() -> None:
    async with serving(lambda q, by_tcp: bytes(1_233) if by_tcp else truncated(q)) as server:
        with pytest.raises(DnsFailure, match="more than 1232 bytes"):
            await ask(server)


@pytest.mark.skipif(sys.platform == "win32", reason="it has no such file")
def test_bad_lines_of_resolv_conf_and_a_bad_host_name_cost_no_server(tmp_path, monkeypatch):
    (tmp_path / "resolv.conf").write_bytes(
        b"# nameserver 9.9.9.9 \xff\nsearch a..example\nnameserver 10.0.0.1\nnameserver\nnameserver nowhere\n"
        b"nameserver https://dns.example/\noptions edns0 timeout:x\n nameserver fe80::1%eth0 x\n"
    )
    monkeypatch.setattr(resolv_conf, "RESOLV_CONF", tmp_path / "resolv.conf")
    monkeypatch.setattr(socket, "gethostname", lambda: "a" * 64)
    assert system_servers() == (("10.0.0.1", 53), ("fe80::1%eth0", 53))


@pytest.mark.usefixtures("hasty")
@pytest.mark.parametrize("by_tcp", [False, True])
@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_the_bound_stands_before_dnspython(by_tcp, over):
    def answer(question, is_tcp):
        strings = '" "'.join("x" * (MAX_TXT_STRINGS + over))
        return [found(question, strings), found(question)] if is_tcp == by_tcp else truncated(question)

    async with serving(answer) as server:
        if over <= 0:
            assert await ask(server) == "x"
        elif by_tcp:
            with pytest.raises(DnsFailure, match="TXT strings do not fit"):
                await ask(server)
        else:
            assert await ask(server) == "addr=127.0.0.1:7"


LOOK_UP = """
import random, sys, threading, anyio
from kukuri_sidecar.rpc.node_task import load
load()
from kukuri_sidecar.net.dns import look_up_txt
from kukuri_sidecar.proto.tally import Tally
assert "dns" not in sys.modules
on_loop, called = [], set()
class Watch:
    def find_spec(name, *_):
        if name.startswith("dns") and threading.current_thread() is threading.main_thread():
            on_loop.append(name)
sys.meta_path.insert(0, Watch)
sys.setprofile(lambda frame, *_: called.add((frame.f_globals.get("__name__"), frame.f_code.co_name)))
servers = [("127.0.0.1", int(sys.argv[2]))]
assert anyio.run(lambda: look_up_txt(sys.argv[1], servers, timeout_s=20, rng=random, tally=Tally())).records
sys.setprofile(None)
assert {("dns.asyncquery", "udp"), ("dns.asyncquery", "tcp"), ("dns.message", "from_wire")} <= called
assert not on_loop, on_loop
assert not {"trio", "aioquic.h3"} & set(sys.modules)
"""


async def test_dnspython_makes_the_lookup_and_is_loaded_for_it_in_a_thread():
    def answer(question, by_tcp):
        response = dns.message.from_wire(found(question))
        response.answer.append(dns.rrset.from_text("a.", 30, "IN", "MX", "1 b."))
        return response.to_wire() if by_tcp else truncated(question)

    async with serving(answer) as server:
        line = [sys.executable, "-c", LOOK_UP, NAME, str(server.address[1])]
        done = await anyio.run_process(line, check=False)
    assert done.returncode == 0, done.stderr.decode()


@pytest.mark.skipif(sys.platform == "win32", reason="it has no such file")
@pytest.mark.parametrize("count", [MAX_SERVERS - 1, MAX_SERVERS, MAX_SERVERS + 1])
def test_so_many_servers_are_asked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, count: int) -> None:
    hosts = [f"10.0.0.{number}" for number in range(count)]
    (tmp_path / "resolv.conf").write_text("".join(f"nameserver {host}\n" for host in hosts))
    monkeypatch.setattr(resolv_conf, "RESOLV_CONF", tmp_path / "resolv.conf")
    assert [host for host, _ in system_servers()] == hosts[:MAX_SERVERS]


def test_the_system_has_servers() -> None:
    assert 1 <= len(system_servers()) <= 3


@pytest.mark.parametrize(("rcode", "is_asked"), [(dns.rcode.REFUSED, True), (dns.rcode.NXDOMAIN, False)])
async def test_the_fallback_is_asked_only_if_every_server_fails(
    rcode: dns.rcode.Rcode, is_asked: bool
) -> None:
    async with (
        serving(lambda question, _: refusing(question, dns.rcode.REFUSED)) as first,
        serving(lambda question, _: refusing(question, rcode)) as second,
        serving(lambda question, _: found(question)) as public,
    ):
        message, servers = None, [first.address, second.address]
        with suppress(DnsFailure):
            message = await look_up_txt(
                NAME,
                servers,
                timeout_s=TIMEOUT_S,
                rng=Random(getrandbits(64)),
                tally=Tally(),
                fallback=[public.address],
            )
        assert (bool(message), bool(public.asked)) == (is_asked, is_asked)


@pytest.mark.parametrize(
    ("name", "error", "ips"),
    [
        ("Relay.example.", socket.EAI_AGAIN, ["192.0.2.1", "2001:db8::1"]),
        ("relay.example", socket.EAI_NONAME, []),
        *((name, socket.EAI_AGAIN, []) for name in ("printer", "nas.local", "a..example", "a." * 127 + "a")),
    ],
)
async def test_host_names_fall_back_too(
    name: str, error: int, ips: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def failing(*_: object) -> None:
        raise socket.gaierror(error, "")

    def by_alias(question: dns.message.Message, _: bool) -> bytes:
        answer, [asked] = dns.message.make_response(question), question.question
        ip = "192.0.2.1" if asked.rdtype.name == "A" else "2001:db8::1"
        answer.answer.append(dns.rrset.from_text(asked.name, 30, "IN", "CNAME", "other.example."))
        answer.answer.append(dns.rrset.from_text("other.example.", 30, "IN", asked.rdtype, ip))
        return answer.to_wire()

    async with serving(by_alias) as public:
        monkeypatch.setattr(hosts, "_getaddrinfo", failing)
        monkeypatch.setattr(hosts, "_fallback", [public.address])
        monkeypatch.setattr(hosts, "FALLBACK_TIMEOUT_S", TIMEOUT_S)
        assert [one.host for one in await hosts.resolve_host(HostPort(name, 443))] == ips
        assert bool(public.asked) is bool(ips)
