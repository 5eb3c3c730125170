"""Three lives of files; `make life ARGS=--files` runs many."""

import anyio
import pytest

from kits.cases import slow
from life.files import FileLife


@pytest.mark.long
@pytest.mark.parametrize("number", [0, *slow(1, 2)])
@pytest.mark.timeout(300)
def test_a_file_that_is_named_at_the_end_can_be_fetched(tmp_path, number):
    life = anyio.run(FileLife(number, tmp_path).live)
    assert not life.faults, str(life)
    assert number or any("from the keeper" in step for step in life.steps)
    for part in ("fetch private file", "000 in the trash"):
        assert any(part in step for step in life.steps)
