"""`make app-test`: the board's page in a real Tauri window."""

from pathlib import Path

import pytest

from app.kanoko import APP, window
from app.photographs import night_train
from app.test_groups import photograph

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def test_a_card_keeps_its_picture_through_a_reload(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    def found(selector: str) -> str:
        ada.wait(selector, lambda: ada.run("return !!document.querySelector(arguments[0])", selector))
        return selector

    def has_picture() -> bool:
        return bool(ada.run("return document.querySelector('.card img')?.naturalWidth === 960"))

    night_train().save(tmp_path / "train.png", compress_level=0)  # It then takes several pieces.
    with window(display, tmp_path / "ada", network, APP.with_name("board")) as ada:
        ada.type(found("[aria-label='Name of a new board']"), "Summer trip\ue007")
        ada.type(found("[aria-label='Your name']"), "Ada\ue007")
        ada.type(found("[aria-label='Add a card']"), "Book the night train\ue007")
        ada.click(found(".card"))
        ada.type(found("[type=file]"), str(tmp_path / "train.png"))
        ada.wait("picture", has_picture)
        photograph(ada, "board-card")
        ada.reload()
        ada.wait("picture", has_picture)
        photograph(ada, "board")
