"""One life of private messages; `make life ARGS=--private` runs many."""

import anyio
import pytest

from life.private import PrivateLife


@pytest.mark.long
def test_only_the_two_people_can_open_what_old_members_have_carried(seed, tmp_path):
    life = anyio.run(PrivateLife(seed, tmp_path).live)
    assert not life.faults, str(life)
    assert life.seen["opened by a reader's keys"]
    assert life.seen["closed to another's keys"]
