"""The quota with which a keeper takes a group back."""

import pytest

from kukuri_sidecar.assembly.servers.enrolled_adoption import find_unclaimed
from kukuri_sidecar.assembly.servers.enrolled_marks import Mark
from kukuri_sidecar.assembly.servers.enrolled_register import Entry
from kukuri_sidecar.assembly.servers.enrolled_table import HISTORY_PART, STATE_PART
from kukuri_sidecar.wire.ids import TopicId

GROUP = TopicId(b"g" * 32)
STORED_BYTES = 10_000


@pytest.mark.parametrize(("kind", "part"), [("history", HISTORY_PART), ("state", STATE_PART)])
def test_a_database_fits_into_its_part_of_the_quota(tmp_path, kind, part):
    (tmp_path / f"{kind}-{GROUP.hex()}.keeper.sqlite").write_bytes(bytes(STORED_BYTES))
    entry = Entry(marks=[Mark(1, "enrolled", quota_bytes=1, key_hash="00" * 32)])
    found = find_unclaimed(tmp_path, {GROUP: entry}, lambda _group, former: former)
    assert found[GROUP].quota_bytes // part >= STORED_BYTES
