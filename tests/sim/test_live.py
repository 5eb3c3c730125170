"""Short cases of `make sim-live`."""

from sim.town.live import CURSORS, DATAGRAMS, MOST_LOST, SLOW_KBIT, Case, is_like_bare, steady
from sim.town.town import run


def test_signals_cost_little_more_than_bare_datagrams(seed):
    """In a shorter time, one look-up in the DHT would decide the ratio."""
    ours = run(steady, seed, Case(members=3, seconds=15))
    bare = run(steady, seed, Case(way=DATAGRAMS, members=3, seconds=15))
    assert is_like_bare(ours, bare), (ours, bare)
    assert (ours.everybody.lost, ours.are_last_right) == (0, True)


def test_few_cursors_are_lost_beside_messages_to_five(seed):
    case = Case(CURSORS._replace(senders=1), up_kbit=SLOW_KBIT, bulk="messages", bulk_bytes=300_000)
    assert run(steady, seed, case).from_first.lost <= MOST_LOST
