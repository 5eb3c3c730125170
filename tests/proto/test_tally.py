"""Statistics about servers."""

import pytest

from kukuri_sidecar.proto.tally import MAX_SERVERS, Tally


def test_failures_in_a_row_end_with_an_answer() -> None:
    tally = Tally()
    for _ in range(3):
        tally.asked()
    tally.missed("a", "dns_failure")
    tally.missed("a", "dns_failure")
    assert tally.failing == {"a": 2}
    tally.answered("a", 7.0)
    assert tally.failing == {"a": 0}
    assert (tally.queries, tally.ok, tally.failed, tally.ok_at) == (3, 1, 2, 7.0)
    assert tally.last_error == "dns_failure"
    tally.forget()
    assert (tally.failing, tally.ok) == ({}, 1)


@pytest.mark.parametrize("count", [MAX_SERVERS - 1, MAX_SERVERS, MAX_SERVERS + 1])
def test_the_servers_asked_last_are_remembered(count: int) -> None:
    tally = Tally()
    for number in range(count):
        tally.answered(str(number), 0.0)
    assert len(tally.failing) == min(count, MAX_SERVERS)
    assert ("0" in tally.failing) is (count <= MAX_SERVERS)
