"""Resolves host names with the system's ``getaddrinfo``, in worker threads.

The event loop's resolver is avoided: libuv runs only two lookups at a time, so an unresponsive DNS server
would stall all other lookups for many seconds. dnspython is only the fallback, because it knows neither the
hosts file nor the system's other sources of names.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence
from contextlib import suppress
from random import SystemRandom
from threading import Lock, Thread

import anyio
from anyio import from_thread
from anyio.lowlevel import EventLoopToken, RunVar, current_token

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.net.dns import look_up_ips
from kukuri_sidecar.net.offline import GATE
from kukuri_sidecar.net.own_line import REQUEST_ROUND_TRIPS, own_line
from kukuri_sidecar.wire.addr import HostPort, SocketAddr, parse_ip

# Ours: above the 5 s after which glibc gives up on a dead server, and below the 10 s of a dial or a request.
RESOLVE_TIMEOUT_S = 8.0
# After this long the system resolver counts as slow: we use its last answer, or ask for IPv4 alone.
SLOW_S = 1.0
# The fallback servers learn a name only if the system resolver has failed, or been silent for this long.
FALLBACK_AFTER_S = 3.0
FALLBACK_TIMEOUT_S = 1.5
MAX_ADDRESSES_PER_NAME = 8
MAX_KEPT_NAMES = 128  # Ours: several times the servers and relays that a node uses.
MAX_AWAITED_LOOKUPS = 64
PRIVATE_SUFFIXES = (
    ".local",
    ".localhost",
    ".localdomain",
    ".internal",
    ".home.arpa",
    ".lan",
    ".home",
    ".corp",
)

_fallback: list[SocketAddr] = []
# The system's last answer for each name, oldest first. Threads write it, even when their caller has given up.
_last_answers: dict[str, list[str]] = {}
_writing = Lock()
_lookups = RunVar["_Lookups"]("running lookups")


def use_fallback(resolvers: Sequence[SocketAddr]) -> None:
    """Set, for the whole process, the DNS servers to query when the system resolver fails."""
    _fallback[:] = resolvers


async def resolve_host(host: HostPort) -> tuple[SocketAddr, ...]:
    """Return the addresses of a name or IP literal, or an empty tuple if the lookup fails or times out.

    A lookup omits link-local IPv6 addresses. Dialling them requires a scope id, which SocketAddr lacks.
    """
    with suppress(ValueError):
        return (SocketAddr(str(parse_ip(host.host)), host.port),)
    try:
        with GATE.passing():
            ips = await _first_answer(host.host)
    except OSError:
        return ()
    return tuple(SocketAddr(ip, host.port) for ip in _usable(ips))


def _usable(ips: list[str]) -> list[str]:
    usable = dict.fromkeys(str(parse_ip(ip)) for ip in ips if "%" not in ip and not ip.startswith("fe80:"))
    return list(usable)[:MAX_ADDRESSES_PER_NAME]


async def _first_answer(name: str) -> list[str]:
    """Ask the system, and while it is silent the other sources too."""
    answers: list[list[str]] = []
    failed = anyio.Event()

    def settle(ips: list[str]) -> None:
        answers.append(ips)
        tasks.cancel_scope.cancel()

    async def ask_system() -> None:
        try:
            settle(await _getaddrinfo(name, socket.AF_UNSPEC))
        except ValueError:
            settle([])
        except OSError as exc:
            if exc.errno not in (socket.EAI_AGAIN, socket.EAI_FAIL):
                settle([])
            failed.set()

    async def ask_for_ipv4() -> None:
        # Some routers drop AAAA questions, and the system then holds back the A records for 15 s.
        with suppress(OSError, ValueError):
            settle(await _getaddrinfo(name, socket.AF_INET))

    async def make_do() -> None:
        await anyio.sleep(SLOW_S)
        if name not in _last_answers:
            tasks.start_soon(ask_for_ipv4)
        while not (ips := _last_answers.get(name)):  # noqa: ASYNC110 - an abandoned thread cannot wake us
            await anyio.sleep(SLOW_S)
        settle(ips)

    with own_line().move_on_after(RESOLVE_TIMEOUT_S, REQUEST_ROUND_TRIPS):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(ask_system)
            tasks.start_soon(make_do)
            with own_line().move_on_after(FALLBACK_AFTER_S):
                await failed.wait()
            if not answers:
                if not (found := await _ask_fallback(name)):
                    await failed.wait()
                settle(found)
    return answers[0] if answers else []


async def _ask_fallback(name: str) -> list[str]:
    name = name.lower().removesuffix(".")
    if not _fallback or "." not in name or name.endswith((".", *PRIVATE_SUFFIXES)):
        return []
    try:
        # Validate the name, because it may come from a relay URL that a peer sent.
        HostPort.parse(f"{name}:53")
    except DecodeError:
        return []
    return await look_up_ips(name, tuple(_fallback), timeout_s=FALLBACK_TIMEOUT_S, rng=SystemRandom())


async def _getaddrinfo(name: str, family: int) -> list[str]:
    if (lookups := _lookups.get(None)) is None:
        _lookups.set(lookups := _Lookups())
    lookup = await lookups.join(name, family)
    await lookup.done.wait()
    if isinstance(lookup.outcome, Exception):
        raise lookup.outcome
    return lookup.outcome


class _Lookup:
    def __init__(self, name: str, family: int) -> None:
        self.question = name, family
        self.outcome: list[str] | Exception = []
        self.done = anyio.Event()


class _Lookups:
    """Asks the system each question once at a time, because a call of ``getaddrinfo`` cannot be cancelled.

    Silent name servers hold a thread for half a minute, so callers that try again would fill all places.
    """

    def __init__(self) -> None:
        self.places = anyio.CapacityLimiter(MAX_AWAITED_LOOKUPS)
        self._running: dict[tuple[str, int], _Lookup] = {}

    async def join(self, name: str, family: int) -> _Lookup:
        """Return the running lookup, or start one as soon as there is a place."""
        if running := self._running.get((name, family)):
            return running
        lookup = _Lookup(name, family)
        await self.places.acquire_on_behalf_of(lookup)
        try:
            if lookup.question not in self._running:  # Another caller may have started it meanwhile.
                Thread(target=self._ask, args=(lookup, current_token()), name="resolver", daemon=True).start()
                self._running[lookup.question] = lookup
            return self._running[lookup.question]
        finally:
            if self._running.get(lookup.question) is not lookup:
                self.places.release_on_behalf_of(lookup)

    def _ask(self, lookup: _Lookup, loop: EventLoopToken) -> None:
        try:
            lookup.outcome = _ask_and_keep(*lookup.question)
        except Exception as exc:  # Each caller raises it.
            lookup.outcome = exc
        with suppress(RuntimeError):  # The event loop has ended.
            from_thread.run_sync(self._finish, lookup, token=loop)

    def _finish(self, lookup: _Lookup) -> None:
        del self._running[lookup.question]
        self.places.release_on_behalf_of(lookup)
        lookup.done.set()


def _ask_and_keep(name: str, family: int) -> list[str]:
    """Runs in a thread. An answer or a failure for both families replaces what was kept."""
    ips: list[str] = []
    try:
        found = socket.getaddrinfo(name, None, family, socket.SOCK_DGRAM)
        ips = _usable([str(sockaddr[0]) for *_, sockaddr in found])
    finally:
        with _writing:
            if family == socket.AF_UNSPEC:
                _last_answers.pop(name, None)
            if ips:
                _last_answers.setdefault(name, ips)
            if len(_last_answers) > MAX_KEPT_NAMES:
                del _last_answers[next(iter(_last_answers))]
    return ips
