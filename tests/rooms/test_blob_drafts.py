"""The bounds of drafts, on a real store."""

import pytest

from kukuri_sidecar.errors import BlobTooLarge, InvalidParams, LimitReached, UnknownBlob
from kukuri_sidecar.rooms.blobs.constants import MAX_DRAFTS
from kukuri_sidecar.rooms.blobs.drafts import DRAFT_IDLE_S, Drafts
from kukuri_sidecar.rooms.blobs.store import Store

QUOTA = 100


def drafts_in(folder, now=lambda: 0.0):
    return Drafts(Store(folder, lambda: QUOTA), lambda: QUOTA, now)


def test_only_a_draft_without_gaps_or_surplus_is_taken(tmp_path):
    drafts = drafts_in(tmp_path)
    draft = drafts.begin(3)
    drafts.write(draft, 0, b"ab")
    for offset in (1, 3):
        with pytest.raises(InvalidParams, match="has 2 bytes"):
            drafts.write(draft, offset, b"c")
    with pytest.raises(InvalidParams, match="2 of 3"):
        drafts.take(draft)
    with pytest.raises(BlobTooLarge):
        drafts.write(draft, 2, b"cd")
    drafts.write(draft, 2, b"c")
    assert drafts.take(draft).path.read_bytes() == b"abc"
    with pytest.raises(UnknownBlob):
        drafts.write(draft, 3, b"")


def test_one_draft_and_all_together_stay_within_the_quota(tmp_path):
    drafts = drafts_in(tmp_path)
    with pytest.raises(LimitReached):
        drafts.begin(QUOTA + 1)
    first, second = drafts.begin(QUOTA - 1), drafts.begin(QUOTA)
    drafts.write(first, 0, bytes(QUOTA - 1))
    drafts.write(second, 0, b"a")
    with pytest.raises(LimitReached):
        drafts.write(second, 1, b"b")
    assert drafts.discard(first)
    assert drafts.write(second, 1, b"b") == 2


def test_only_idle_drafts_give_way(tmp_path):
    now = 0.0
    drafts = drafts_in(tmp_path, lambda: now)
    busy, *_ = [drafts.begin(1) for _ in range(MAX_DRAFTS)]
    now = DRAFT_IDLE_S - 1
    drafts.write(busy, 0, b"a")
    with pytest.raises(LimitReached):
        drafts.begin(1)
    now = DRAFT_IDLE_S
    new = drafts.begin(1)
    assert list(drafts.open) == [busy, new]
    assert len(list(tmp_path.iterdir())) == 2
