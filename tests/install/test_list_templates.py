"""The shopping lists of the templates `node` and `python`, run as their READMEs say."""

import os
import select
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import new_files
import pytest

from install.guides import commands
from install.projects import EmptyProject, Terminal
from kits.pidfd import pidfd_open
from peers.launcher import BINARY
from peers.sidecar import DEADLINE_S, ROOT

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it needs sh and signals")


def make_project(folder: Path, template: str) -> EmptyProject:
    """Write what `make new` does for a folder named "list", with links in place of the installation."""
    project = EmptyProject(folder)
    files = new_files.project_files(new_files.TEMPLATES[template], "list", "program")
    project.write({name: data.decode() for name, data in files.items()})
    (folder / "node_modules").mkdir()
    (folder / "node_modules/kukuri-sidecar").symlink_to(ROOT / "packages/node")
    (folder / ".venv").symlink_to(sys.prefix)
    project.env |= {"KUKURI_SIDECAR_BIN": str(BINARY), "PYTHONPATH": str(ROOT / "packages/python")}
    return project


@contextmanager
def running(project: EmptyProject, line: str, env: dict[str, str]) -> Iterator[Terminal]:
    """Run a list until the block's end kills it, and wait until its sidecar has freed the profile."""
    with project.start(f"exec env {line}", **env) as terminal:
        yield terminal
        tasks = Path(f"/proc/{terminal.process.pid}/task").glob("*/children")
        (sidecar,) = (pidfd_open(int(pid)) for task in tasks for pid in task.read_text().split())
    assert select.select([sidecar], [], [], DEADLINE_S)[0]
    os.close(sidecar)


def next_list(terminal: Terminal) -> list[str]:
    return terminal.shows("[")[0].split("'")[1::2]


@pytest.mark.parametrize("template", [pytest.param("node", marks=pytest.mark.needs("node")), "python"])
def test_each_person_keeps_the_list_and_another_project_has_its_own(tmp_path: Path, template: str) -> None:
    project, other = (make_project(tmp_path / name, template) for name in ("first", "second"))
    first, second, *_ = commands(project.folder / "README.md")
    with project.dht() as env:
        with running(project, first, env) as ada, running(project, second, env) as ben:
            for terminal in (ada, ben):
                while next_list(terminal) != ["milk", "rice"]:
                    pass
        # Each starts alone and adds nothing, so the items come from the person's own profile.
        for line in (first, second):
            with running(project, line.rpartition(" ")[0], env) as alone:
                assert next_list(alone) == ["milk", "rice"]
        with running(other, first, env) as stranger:
            assert next_list(stranger) == ["milk"]
    assert len(list(tmp_path.glob("home/.local/share/kukuri-sidecar-apps/*"))) == 3
