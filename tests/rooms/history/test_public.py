"""The store of a public topic: floods, favoured authors, floors, and comparisons that come to rest."""

from collections import Counter
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kukuri_sidecar.node.peers.authors import AuthorRules
from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.writer import Writer
from kukuri_sidecar.proto.history import answers
from kukuri_sidecar.proto.history.limits import ALLOWANCE_MS, SETTLED_MS, HistoryLimits
from kukuri_sidecar.proto.history.pull import FREE_STEPS, Pull
from kukuri_sidecar.rooms.history import retention
from kukuri_sidecar.rooms.history.ledger import OURS, SCHEMA
from kukuri_sidecar.rooms.history.public import retention as public_retention
from kukuri_sidecar.rooms.history.public import store as public_store
from kukuri_sidecar.rooms.history.public.store import PublicStore
from kukuri_sidecar.wire import reconcile as wire
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import MAGIC
from kukuri_sidecar.wire.reconcile import Kind, Outline, Subrange, Survey
from rooms.history.stores import NOW_MS, ROOMY, kept, new_store, position, settle
from sim.nodes import TOPIC

SIZE = 200  # of each post
LIMITS = HistoryLimits.forever(640 * SIZE)  # 160 are open to all, 576 permanent, and the allowance is 10.
LARGE = HistoryLimits.forever()
ME, FLOODER, HONEST, FRIEND = 1, 2, 3, 4
EARLY_MS = NOW_MS - 10_000_000


class Unchecked(TopicAccess):
    def admit(self, envelope, scope=None):
        return True


class Clock:
    now_ms = NOW_MS

    def __call__(self):
        return self.now_ms


def rules(refused=(), favoured=()):
    return AuthorRules(*(frozenset(one.to_bytes(32) for one in ids) for ids in (refused, favoured, [ME])))


def public(limits=LIMITS, database=None, **lists):
    store = PublicStore(database or Database(Writer(None), "", SCHEMA), limits, Clock(), rules(**lists))
    store.load()
    settle(store)
    return store


def envelope_at(at):
    return (MAGIC + b"\0" + at[6:38] + at[:6] + at[38:]).ljust(SIZE, b"\0")


def write(store, author, count, first=1, time_ms=EARLY_MS, flags=0, session=0):
    for seq in range(first, first + count):
        at = position(author, seq, time_ms + 7 * seq, session)
        store.add(Kind.MESSAGE, at, envelope_at(at), flags)
        if seq % 50 == 0:
            settle(store)
    settle(store)
    return store


def shares(store):
    return Counter(author for author, _ in kept(store))


def permanent(store):
    rows = store.query("SELECT substr(position, 7, 32) FROM entries WHERE rank IS NULL", ())
    return Counter(int.from_bytes(one) for (one,) in rows)


def wants(store, *number):
    return store.wanted(Kind.MESSAGE, [position(*number)])[0]


def crowd(store, keys=range(100, 200), each=12):
    for author in keys:
        write(store, author, each, time_ms=NOW_MS - 100_000)
    return store


def pull(store, theirs, lie=lambda outline: outline):
    """Return the number of outlines and of entries that a pull has taken."""
    one, answer, entries = Pull(store, Unchecked(TOPIC), Random(1), NOW_MS, 4096, store), None, 0
    outlines = 0
    while not one.is_exhausted and (questions := list(one.questions(1))):
        for asked in questions:
            if isinstance(asked, Survey):
                outline = wire.encode_reconcile(lie(answers.outline(theirs, asked)))
                outlines += one.on_outline(wire.decode_reconcile(outline))
                continue
            answer = answers.Answer(theirs, asked)
            while answer.open:
                entries += len((page := answer.page()).contents)
                for kind, at, _, content, _ in one.on_entries(page) or ():
                    store.add(kind, at, content, 0)
            settle(store)
    settle(store)
    return outlines, entries


# --- floods ------------------------------------------------------------------------------------------------


def test_one_key_gets_the_first_quarter_and_its_allowance_and_crowds_nobody_out():
    store = write(public(), FLOODER, 2_000)
    assert (permanent(store), shares(store)) == ({FLOODER: 170}, {FLOODER: 640})
    assert wants(store, HONEST, 1, 1), "no floor was raised"
    assert shares(write(store, HONEST, 200)) == {FLOODER: 440, HONEST: 200}
    assert permanent(write(store, ME, 100))[ME] == 100
    assert not wants(store, FLOODER, 171), "what has rolled out does not come again"


def test_a_restart_makes_no_flood_permanent_and_a_new_period_only_an_allowance():
    store = write(public(), FLOODER, 400)
    store = public(database=store.database)
    assert permanent(store) == {FLOODER: 170}
    store.wall_ms.now_ms += ALLOWANCE_MS - 1
    assert permanent(write(store, FLOODER, 20, first=401)) == {FLOODER: 170}
    store.wall_ms.now_ms += 1
    assert permanent(write(store, FLOODER, 20, first=421)) == {FLOODER: 180}


def test_a_higher_limit_makes_its_first_quarter_permanent_in_steps(monkeypatch):
    monkeypatch.setattr(public_retention, "STEP_ROWS", 50)
    store = write(public(), FLOODER, 640)
    store = public(HistoryLimits.forever(2 * LIMITS.forever_bytes), store.database)
    assert permanent(store) == {FLOODER: 330}, "320 are open to all, and 10 are left of the allowance"


def test_what_is_below_the_floor_is_not_even_listed_until_a_higher_limit_makes_room():
    store, theirs = crowd(public()), write(public(LARGE), HONEST, 1_200)
    outlines, entries = pull(store, theirs)
    assert (outlines <= 2, entries) == (True, 0)
    assert pull(public(LARGE, store.database), theirs)[1] == 1_200


def test_many_keys_raise_the_floor_but_never_past_a_rolling_post():
    store = crowd(write(public(), HONEST, 30))
    assert (shares(store)[HONEST], sum(permanent(store).values())) == (30, 576)
    assert not wants(store, HONEST, 31, EARLY_MS)
    assert 0 < store.totals.floor_ms <= store.query("SELECT min(rank) FROM entries", ())[0][0]


def test_favoured_posts_go_after_all_strangers_and_our_own_go_last():
    store = crowd(public(favoured=[FRIEND]))
    former_key = 5
    write(write(write(store, FRIEND, 30), ME, 20), former_key, 10, flags=OURS)
    found = shares(crowd(store, range(200, 230)))
    assert (found[FRIEND], found[ME], found[former_key], len(store)) == (30, 20, 10, 640)
    found = shares(write(store, FRIEND, 100, first=31))
    assert (found[FRIEND], found[ME], found[former_key], store.lost) == (34, 20, 10, [])
    assert not wants(store, FRIEND, 1, EARLY_MS + 7)
    store.follow(rules(favoured=[FRIEND, HONEST]))
    settle(store)
    assert not wants(store, FRIEND, 1, EARLY_MS + 7), "also after the list has changed"


def test_a_favoured_author_is_fetched_from_below_the_floor_also_after_a_rest():
    theirs = write(write(public(LARGE), FRIEND, 40), HONEST, 1_200)
    store = crowd(public(favoured=[99]))
    assert pull(store, theirs)[1] == 0
    assert store.totals.settled
    store.follow(rules(favoured=[FRIEND]))
    settle(store)
    assert (store.wants_more, pull(store, theirs)[1], shares(store)[FRIEND]) == (True, 40, 40)


def test_favouring_brings_back_what_a_heavy_author_has_lost_as_a_stranger():
    theirs = write(public(LARGE), FRIEND, 500)
    store = write(write(public(), FRIEND, 500), FLOODER, 1_000)
    assert shares(store)[FRIEND] < 500
    store.follow(rules(favoured=[FRIEND]))
    settle(store)
    pull(store, theirs)
    assert permanent(store)[FRIEND] == 500


def test_a_limited_history_stays_shared_equally():
    store = public(HistoryLimits(24, 100, 1 << 20), favoured=[FRIEND])
    for author in (ME, FRIEND, HONEST, FLOODER):
        write(store, author, 100)
    assert set(shares(store).values()) == {25}


def test_many_sessions_raise_only_their_authors_floor_and_floors_are_bounded(monkeypatch):
    monkeypatch.setattr(retention, "MAX_TOMBSTONES", 5)
    monkeypatch.setattr(public_retention, "MAX_FLOORS", 2)
    store = write(public(), FLOODER, 170)

    def flood(author):
        for session in range(1, 21):
            write(store, author, 25, time_ms=EARLY_MS + 1_000 * session, session=session)

    flood(FLOODER)
    flood(FLOODER + 10)
    assert (store.totals.tombstones, store.totals.floors, store.totals.floor_ms) == (5, 2, 0)
    assert [wants(store, one, 20, EARLY_MS + 1_000, 1) for one in (FLOODER, HONEST)] == [False, True]
    flood(FLOODER + 20)
    assert (store.totals.floors, store.totals.floor_ms > 0) == (2, True)


@pytest.mark.anyio
async def test_a_repair_keeps_permanent_what_was_permanent():
    damaged, store = write(new_store(LIMITS), HONEST, 500), public()
    assert await store.salvage(damaged.query("SELECT * FROM entries", ()))
    assert permanent(store) == {HONEST: 500}


# --- coming to rest ----------------------------------------------------------------------------------------


def mixed(authors, count=1_500, **lists):
    store = public(LARGE, **lists)
    for author in authors:
        write(store, author, count)
    return store


@pytest.fixture(scope="module")
def theirs():
    return mixed([FLOODER, HONEST])


def test_a_refused_author_is_listed_once_and_then_skipped_with_every_neighbour(theirs):
    store = mixed([HONEST], refused=[FLOODER])
    outlines, entries = pull(store, theirs)
    assert (outlines > 80, entries) == (True, 0)
    other = mixed([HONEST, FLOODER])
    assert pull(public(LARGE, store.database, refused=[FLOODER]), other) == (2, 0)
    outlines, entries = pull(store, write(other, FRIEND, 1, time_ms=EARLY_MS + 5_000))
    assert (outlines < 25, entries) == (True, 1)


def test_a_newcomer_stops_taking_unseen_parts_at_the_first_refused_post(theirs):
    store = public(LARGE, refused=[FLOODER])
    assert pull(store, theirs)[1] < 1_500 + 700
    assert shares(store) == {HONEST: 1_500}


def test_passing_over_a_flood_gets_further_steps(monkeypatch, theirs):
    monkeypatch.setattr("kukuri_sidecar.proto.history.pull.FREE_STEPS", FREE_STEPS // 100)
    store = write(public(LARGE, refused=[FLOODER, HONEST]), FLOODER, 1)
    pull(store, theirs)
    assert pull(store, theirs) == (2, 0)


def test_a_liar_who_copies_honest_fingerprints_hides_nothing(theirs):
    def without_honest(outline):
        return outline._replace(positions=tuple(at for at in outline.positions if at[37] == FLOODER))

    store = write(public(LARGE, refused=[FLOODER]), FLOODER, 1)
    assert pull(store, theirs, without_honest)[1] == 0
    assert store.totals.settled
    pull(store, theirs)
    assert shares(store) == {HONEST: 1_500}


def test_a_collision_hides_a_range_for_a_week_at_most(theirs):
    store = public(LARGE)
    whole = answers.outline(theirs, Survey(TOPIC, 1, Kind.MESSAGE, b"", b"\xff"))
    bounds = [*(part.low for part in whole.parts[::-1]), b"\xff"]
    for count, total in theirs.sums(Kind.MESSAGE, bounds):  # what colliding lists would achieve
        store.note_settled(store.era, Kind.MESSAGE, count, total)
    settle(store)
    store.wall_ms.now_ms += SETTLED_MS - 1
    store.wants_more = False
    assert pull(store, theirs)[1] == 0
    store.wall_ms.now_ms += 1
    store.expire(None, 0)
    settle(store)
    assert (store.wants_more, store.totals.settled, pull(store, theirs)[1]) == (True, 0, 3_000)


def test_the_remembered_parts_are_bounded_and_go_with_other_limits(monkeypatch):
    monkeypatch.setattr(public_store, "MAX_SETTLED", 3)
    store = public(LARGE)

    def note(count):
        store.note_settled(store.era, Kind.MESSAGE, count, 1)
        settle(store)
        return store.totals.settled

    assert [note(count) for count in range(40, 45)] == [1, 2, 3, 0, 1]
    for limits in (LIMITS, LARGE):
        earlier = store.era
        store.limits, store.is_untrimmed = limits, True
        settle(store)
        store.note_settled(earlier, Kind.MESSAGE, 50, 1)
        assert note(40) == 1


@settings(max_examples=40)
@given(st.randoms(use_true_random=True))
def test_nothing_is_missed_among_refusals_and_false_outlines(rng):
    def lie(outline: Outline):
        parts = [
            Subrange(one.low, one.entries, rng.choice(outline.parts).fingerprint) for one in outline.parts
        ]
        listed = [one for one in outline.positions if one[37] in refused or rng.random() < 0.1]
        return outline._replace(parts=tuple(rng.choice([parts, outline.parts])), positions=tuple(listed))

    refused, theirs = rng.sample(range(10, 14), 2), public(LARGE)
    store = public(LARGE, refused=refused)
    for session in range(3):
        for author in range(10, 14):
            write(theirs, author, rng.randrange(100), time_ms=EARLY_MS + rng.randrange(900), session=session)
        pull(store, theirs, lie)
        pull(store, theirs)
        assert kept(store) == [one for one in kept(theirs) if one[0] not in refused]


def test_a_limited_history_claims_the_numbers_of_a_refused_author():
    store = public(ROOMY, refused=[FLOODER])
    store.decline([position(FLOODER, 9), position(FLOODER, 3, NOW_MS + 5), position(HONEST, 4)])
    settle(store)
    assert store.held() == ((position(FLOODER, 1)[6:-4], 1, 9),)
