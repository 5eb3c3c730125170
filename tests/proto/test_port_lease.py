"""A port mapping at a router: requested in vain, granted, renewed, lost; with any answer of the router."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.proto.port_lease import LEAST_PAUSE_S, TRIES_S, LeaseEnded, PortLease
from kukuri_sidecar.wire import nat_pmp, pcp
from kukuri_sidecar.wire.addr import SocketAddr

OWN, PORT, LEASE_S = "192.168.77.2", 40_000, 600
OUTSIDE = SocketAddr("45.9.9.1", 40_001)
KNOWS_NO_PCP = bytes.fromhex("00 00 0001 00000001")  # RFC 6887 appendix A
HOST = bytes.fromhex("00 80 0000 00000001 2d090901")


def lease() -> PortLease:
    return PortLease(OWN, PORT, LEASE_S, Random(1))


def answer(
    request: bytes, external: SocketAddr = OUTSIDE, lifetime_s: int = LEASE_S, result: int = 0
) -> bytes:
    """Return a PCP router's answer to a request (RFC 6887 sections 7.2 and 11.1)."""
    head = bytes([2, 0x81, 0, result]) + lifetime_s.to_bytes(4, "big") + bytes(16)
    host = bytes(10) + b"\xff\xff" + external.packed
    return head + request[24:42] + external.port.to_bytes(2, "big") + host


def mapped(port: int, lifetime_s: int) -> bytes:
    """Return a NAT-PMP router's answer (RFC 6886 section 3.3)."""
    head = bytes.fromhex("00 81 0000 00000001") + PORT.to_bytes(2, "big")
    return head + port.to_bytes(2, "big") + lifetime_s.to_bytes(4, "big")


def test_it_is_renewed_at_half_its_life_and_given_back() -> None:
    one = lease()
    (request,) = one.begin(0.0)
    assert one.receive(answer(request), 0.1) == []
    assert one.external == OUTSIDE
    assert one.deadline() == 0.1 + LEASE_S / 2
    (renewal,) = one.on_deadline(one.deadline())
    assert renewal == pcp.encode_request(OWN, PORT, request[24:36], LEASE_S, OUTSIDE)
    one.receive(answer(renewal), 301.0)
    assert one.deadline() == 301.0 + LEASE_S / 2
    (end,) = one.end()
    assert end[4:8] == bytes(4), "a lifetime of nothing"
    assert (one.external, one.end()) == (None, [])


def run_out(one: PortLease, now: float) -> tuple[float, int]:
    """Let the router stay silent until the lease expires; return that time and the number of requests."""
    asked, external = 0, one.external
    while True:
        assert one.external == external
        assert one.deadline() > now
        now = one.deadline()
        try:
            asked += len(one.on_deadline(now))
        except LeaseEnded:
            assert one.external is None
            return now, asked


def test_a_silent_router_is_given_up_soon() -> None:
    one = lease()
    one.begin(0.0)
    assert run_out(one, 0.0) == (sum(TRIES_S), len(TRIES_S) - 1)
    assert one.end() == []


def test_a_router_that_falls_silent_is_asked_until_the_lease_is_over() -> None:
    one = lease()
    one.receive(answer(one.begin(0.0)[0]), 0.0)
    over, asked = run_out(one, 0.0)
    assert LEASE_S - 2 * LEAST_PAUSE_S <= over <= LEASE_S
    assert 9 <= asked <= 30


def test_a_router_that_knows_no_pcp() -> None:
    one = lease()
    one.begin(0.0)
    assert one.receive(KNOWS_NO_PCP, 0.1) == [
        nat_pmp.ADDRESS_REQUEST,
        nat_pmp.encode_request(PORT, LEASE_S, PORT),
    ]
    one.receive(mapped(40_001, 600), 0.2)
    assert one.external is None, "its address is unknown yet"
    one.receive(HOST, 0.2)
    again = one.on_deadline(one.deadline())
    assert len(again) == 2
    one.receive(mapped(40_001, 600), 0.5)
    assert one.external == OUTSIDE
    assert one.end() == [nat_pmp.encode_request(PORT, 0, 0)]


@pytest.mark.parametrize("result", [2, 8, 12])
def test_a_refusal_ends_it(result: int) -> None:
    one = lease()
    (request,) = one.begin(0.0)
    with pytest.raises(LeaseEnded):
        one.receive(answer(request, result=result), 0.1)


def test_answers_to_others_are_ignored() -> None:
    one, other = lease(), PortLease(OWN, PORT, LEASE_S, Random(2))
    one.begin(0.0)
    assert one.receive(answer(other.begin(0.0)[0]), 0.1) == []
    assert one.external is None


@pytest.mark.parametrize(("lifetime_s", "pause_s"), [(1, 4.0), (8, 4.0), (10, 5.0), (2**32 - 1, LEASE_S / 2)])
def test_no_router_makes_us_hurry_or_sleep(lifetime_s: int, pause_s: float) -> None:
    one = lease()
    one.receive(answer(one.begin(0.0)[0], lifetime_s=lifetime_s), 0.0)
    assert one.deadline() == pause_s


@given(st.lists(st.binary(max_size=70) | st.sampled_from([KNOWS_NO_PCP, HOST, mapped(7, 1), mapped(0, 9)])))
def test_whatever_a_router_says(answers: list[bytes]) -> None:
    """An answer is ignored or ends the lease; the next deadline always lies ahead."""
    one, now = lease(), 0.0
    one.begin(now)
    try:
        for data in answers:
            one.receive(data, now)
            now = one.deadline()
            one.on_deadline(now)
            assert one.deadline() > now
    except LeaseEnded:
        assert one.external is None


@pytest.mark.parametrize("layout", ["02 80 0000 00000000 {:08x}" + "00" * 12, "00 80 0000 {:08x} 2d090901"])
@pytest.mark.parametrize(("epoch_s", "due"), [(0, 100), (101, 100), (102, 100), (103, LEASE_S / 2)])
def test_a_mapping_older_than_the_announced_epoch_is_requested_at_once(
    layout: str, epoch_s: int, due: int
) -> None:
    one = lease()
    one.receive(answer(one.begin(0.0)[0]), 0.0)
    data = bytes.fromhex(layout.format(epoch_s))
    for size in range(len(data)):
        one.announced(data[:size], 50.0)
    one.announced(data, 100.0)
    assert one.deadline() == due


def test_repeated_announcements_do_not_make_us_flood_the_router() -> None:
    one, asked_at = lease(), []
    one.receive(answer(one.begin(0.0)[0]), 0.0)
    for now in range(100, 110):
        one.announced(HOST, now)
        if now >= one.deadline():
            asked_at.append(now)
            one.receive(answer(one.on_deadline(now)[0]), now)
    assert asked_at == [100, 100 + LEAST_PAUSE_S, 100 + 2 * LEAST_PAUSE_S]
