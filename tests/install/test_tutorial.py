"""`make new-test`: the tutorial up to its keeper. `make new-deb` also builds its installer."""

import json
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from install.tutorial import Reader, reader_in_a_clone, steps

pytestmark = pytest.mark.slow


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Reader]:
    with reader_in_a_clone(tmp_path) as reader:
        yield reader
    shutil.rmtree(tmp_path)


def test_the_tutorial_does_what_it_says(reader: Reader) -> None:
    tour, shared_list, test, two_computers, keeper, installer = steps()
    shell = reader.shell
    reader.follow(tour + shared_list)
    assert re.search(r"\bpass 1\n", reader.follow(test))

    reader.follow(two_computers + keeper)
    shell.run("npx tsc")
    shutil.copy(Path(__file__).with_name("tutorial_keeper.mjs"), shell.folder)
    shell.run("node tutorial_keeper.mjs")

    reader.follow(installer.partition("```sh")[0])
    tauri = json.loads((shell.folder / "src-tauri/tauri.conf.json").read_text())
    assert tauri["plugins"]["kukuri"]["config"]["keepers"] == [reader.ticket]
