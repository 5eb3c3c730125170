"""However a sidecar or its host dies, nothing of it is left; `make orphans` does it a thousand times."""

import pytest

from kits.cases import slow
from peers.orphans import kill_again_and_again
from peers.sidecar import command


@pytest.mark.long
@pytest.mark.parametrize("deaths", [20, *slow(100)])
def test_many_deaths_leave_nothing(deaths: int) -> None:
    ends, folders = kill_again_and_again(command(frozen=True), deaths)
    assert [end for end in ends if end.seconds is None] == []
    assert folders == 0
