"""`make app-test`: search, private messages, delivery marks, edits, reactions and muting in Kanoko."""

import os
from pathlib import Path

import pytest
from kukuri_client import Kukuri

from app.kanoko import SIDECAR, window
from app.test_groups import create, open_members, photograph
from app.test_kanoko import invitation_of, say
from app.webdriver import Window

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]


def in_view(one: Window, selector: str) -> str:
    """Return the text of a message if the list is scrolled to it."""
    script = """const line = document.querySelector(arguments[0]), box = line?.getBoundingClientRect();
        const list = document.querySelector('.messages').getBoundingClientRect();
        return line && box.top >= list.top && box.bottom <= list.bottom ? line.innerText : ''"""
    return str(one.run(script, selector))


def draft(one: Window) -> str:
    return str(one.run("return document.querySelector('.composer textarea').value"))


def test_a_hit_is_jumped_to_and_a_private_message_waits_for_its_reader(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    def start_ben() -> Kukuri:
        return Kukuri.open("ben", data_dir=tmp_path / "ben", command=SIDECAR, env=os.environ | network)

    with window(display, tmp_path / "ada", network) as ada:
        create(ada, "Ada")
        with start_ben() as ben:
            room = ben.join(invitation_of(ada), me={"name": "Ben"}, remember=True)
            room.admitted()
            room.state.set(f"{room.state.mine}name", "Ben")
            for number in range(200):
                room.send({"name": "Ben", "text": "東京で会議" if number == 60 else f"Stop {number}"})
            ada.wait_for("Stop 199", ".messages")
            ada.type("#search", "会議\ue007")
            ada.wait_for("1 message found", ".hits")
            ada.click(".hit")
            ada.wait("hit", lambda: "東京で会議" in in_view(ada, "[data-hit]"))
            assert "Stop 61" in ada.text(".messages")
            photograph(ada, "search")
            ada.click(".newest")
            ada.wait("newest", lambda: "Stop 199" in in_view(ada, ".message:last-child"))

        ada.wait_for("Nobody else is online", "header.topic")
        ada.type(".composer textarea", "For all")
        open_members(ada)
        ada.click(".persons .write")
        ada.wait_for("Only to Ben", ".composer")
        assert draft(ada) == ""
        assert ada.run("return document.querySelector('.message') === null")
        say(ada, "The cake is a secret.")
        ada.type(".composer textarea", "For Ben")
        ada.click(".back")
        ada.wait_for("Send to all", ".composer")
        assert draft(ada) == "For all"

    with window(display, tmp_path / "ada", network) as ada:
        ada.wait_for("Ben", ".partners")
        ada.click(".partners a")
        ada.wait_for("kept for whoever comes", ".fate")
        with start_ben() as ben:
            (room,) = ben.remembered()
            ada.wait_for("passed on", ".passed")
            (secret,) = ada.wait("message", lambda: room.history(with_person=True).messages)
            assert secret.data["text"] == "The cake is a secret."
            ada.click(".back")
            ada.wait_for("Stop 199", ".messages")
            room.send_private(secret.person, {"name": "Ben", "text": "Not a word about the cake."})
            ada.wait_for("Ben wrote to you privately", ".private-news")
            ada.reload()
            ada.wait_for("Stop 199", ".messages")
            ada.wait_for("1", ".partners .unread")
            assert "cake" not in ada.text() + ada.run("return JSON.stringify(localStorage)")
            photograph(ada, "private-news")
            ada.click(".private-news a")
            ada.wait_for("Not a word", ".messages")
            ada.wait_for("passed on", ".passed")
            ada.wait("read mark", lambda: not ada.text(".private-news"))
            photograph(ada, "private")


def test_messages_are_edited_reacted_to_and_muted(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    def press(selector: str) -> None:
        """The buttons of a message take a real click only while the pointer is on it."""
        ada.wait(selector, lambda: ada.run("return document.querySelector(arguments[0]) !== null", selector))
        ada.run("document.querySelector(arguments[0]).click()", selector)

    with (
        window(display, tmp_path / "ada", network) as ada,
        Kukuri.open("ben", ephemeral=True, command=SIDECAR, env=os.environ | network) as ben,
    ):
        create(ada, "Ada")
        room = ben.join(invitation_of(ada), me={"name": "Ben"})
        room.admitted()
        say(ada, "Back at six")
        press("[data-own] .edit")
        ada.wait_for("Save", ".editor")
        ada.run("document.querySelector('.editor textarea').value = 'Back at seven'")
        press(".editor .strong")
        ada.wait_for("edited", ".edited")
        ada.wait("edit", lambda: room.count(search="seven", folded=True))
        room.react(room.history(folded=True).messages[0].id, "👍")
        press(".reactions button")
        ada.wait_for("2", ".reactions [aria-pressed=true]")

        room.send({"name": "Ben", "text": "Buy now"})
        press(".message .mute")
        ada.wait_for("1 person muted", ".muted")
        ada.reload()
        ada.wait_for("Back at seven", ".messages")
        assert "Buy now" not in ada.text(".messages")
        press(".muted .mute")
        ada.wait_for("Buy now", ".messages")
