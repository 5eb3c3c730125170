"""`make new-test`: the React template's page in Chromium. Screenshots go to .cache/template/.

With UPDATE_PICTURES=1, the template's pictures in docs/pictures are made anew.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from peers.launcher import BINARY
from peers.sidecar import ROOT

pytestmark = pytest.mark.slow

SCREENSHOTS = ROOT / ".cache/template"
STORIES = ("admin", "member", "using", "unsaved", "leave", "upload", "move", "pictures", "groups")
STORIES += ("place", "drafts", "typing", "decisions")
MAX_PICTURE_BYTES = 100_000


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("template") / "my-app"
    subprocess.run(["make", "-s", "new", f"DIR={folder}", f"FROZEN={BINARY.parent}"], cwd=ROOT, check=True)
    # The scripts import the project's own Vite.
    for name in ("template_kit.mjs", *(f"{story}_page.mjs" for story in STORIES)):
        shutil.copy(Path(__file__).with_name(name), folder)
    yield folder
    shutil.rmtree(folder)


def run(project: Path, script: str, *arguments: str) -> None:
    env = os.environ | {"KUKURI_TEST_GUARD": "1", "REPOSITORY": str(ROOT), "SCREENSHOTS": str(SCREENSHOTS)}
    subprocess.run(["node", script, *arguments], cwd=project, env=env, check=True)


@pytest.mark.parametrize("way", ["keyboard", "narrow"])
def test_an_admin_runs_a_group(project: Path, way: str) -> None:
    run(project, "admin_page.mjs", way)


def test_a_member_is_offered_only_what_works(project: Path) -> None:
    run(project, "member_page.mjs")


def test_the_pictures_of_the_manual_can_be_made(project: Path, tmp_path: Path) -> None:
    run(project, "pictures_page.mjs", str(tmp_path))
    for name in ("template.png", "template-narrow.png", "template-dark.png"):
        assert (tmp_path / name).stat().st_size < MAX_PICTURE_BYTES
        if os.environ.get("UPDATE_PICTURES") == "1":
            shutil.copy(tmp_path / name, ROOT / "docs/pictures" / name)


def test_the_page_takes_everyday_input(project: Path) -> None:
    run(project, "using_page.mjs")


def test_the_chat_shows_who_is_typing(project: Path) -> None:
    run(project, "typing_page.mjs")


def test_the_chat_keeps_the_readers_place(project: Path) -> None:
    run(project, "place_page.mjs")


def test_a_draft_outlasts_its_window_and_a_lost_connection(project: Path, tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    run(project, "drafts_page.mjs")


def test_leaving_asks_only_if_something_would_be_lost(project: Path) -> None:
    run(project, "leave_page.mjs")


@pytest.mark.parametrize("subject", ["invitations", "names", "files"])
def test_a_group_tells_the_truth(project: Path, subject: str, tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    run(project, "groups_page.mjs", subject)


def test_a_picture_says_that_it_is_not_sent_yet(project: Path) -> None:
    run(project, "upload_page.mjs")


def test_a_decision_says_that_it_is_not_sent_yet(project: Path) -> None:
    run(project, "decisions_page.mjs")


def test_a_move_loses_nothing_and_leaves_no_dead_end(project: Path) -> None:
    run(project, "move_page.mjs")


def test_the_page_says_when_nothing_can_be_saved(project: Path, tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    run(project, "unsaved_page.mjs")
