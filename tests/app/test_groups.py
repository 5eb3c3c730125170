"""`make app-test`: groups in the example app. KANOKO_PICTURES names a folder for pictures of the steps."""

import io
import os
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

import pytest
from kukuri_client import Kukuri

from app.kanoko import SIDECAR, invoke, window
from app.photographs import choose, night_train
from app.test_kanoko import invitation_of, join_private, paste, say, topics_of
from app.webdriver import Window

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]
NAME = "<b>family</b>"


def photograph(one: Window, name: str) -> None:
    if folder := os.environ.get("KANOKO_PICTURES"):
        time.sleep(0.5)  # until transitions have ended
        # WebKit can wait for a next frame, which a page at rest never draws.
        one.run("document.body.animate({ opacity: [0.99, 1] }, 5000)")
        one.photograph(Path(folder, f"{name}.png"))


def create(one: Window, name: str) -> None:
    choose(one, name=name)
    join_private(one, NAME, way="group")
    one.wait_for("1 member", ".open-members")


def open_members(one: Window) -> None:
    one.click(".open-members")
    one.wait("list", lambda: one.text(".persons"))


def offered(one: Window, button: str) -> str:
    """Return the invitation that a button below the list of members makes."""
    open_members(one)
    one.click(f"#members .offers {button}")
    text = one.wait("invitation", lambda: one.text(".ticket"))
    photograph(one, f"group-offer-{button[1:]}")
    one.click("#invitation .close")
    one.wait("closed dialog", lambda: not one.text(".ticket"))
    return str(text)


def confirm(one: Window, button: str) -> None:
    one.click(button)
    one.wait("question", lambda: "?" in one.text(button))
    photograph(one, "group-confirm")
    one.click(button)


def test_a_group_is_created_joined_and_a_person_removed(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    with window(display, tmp_path / "ben", network) as ben:
        with window(display, tmp_path / "ada", network) as ada:
            create(ada, "Ada")
            say(ada, "The key is under the mat.")
            photograph(ada, "group-new")
            ada.click(".open-private")
            photograph(ada, "group-form")
            ada.click("#private .close")
            invitation = offered(ada, ".strong")
            group = {"topic_id": topics_of(ada)[0]["topic_id"]}
            (made,) = invoke(ada, "call", method="group.invitations", params=group)["invitations"]
            assert made["uses"] == 1
            assert made["expires_at_ms"] / 1000 == pytest.approx(time.time() + 7 * 86_400, abs=120)
        choose(ben, name="<i>Ben</i>")
        paste(ben, invitation)
        ben.wait_for("Waiting to be let in", ".standing")
        assert not ben.text(".composer")
        ben.reload()
        ben.wait_for("Waiting to be let in", ".standing")
        photograph(ben, "group-waiting")

        with window(display, tmp_path / "ada", network) as ada:
            ada.wait_for(NAME, ".topics")
            ada.click(".topics a")
            ben.wait_for("The key is under the mat.", ".messages")
            say(ben, "見つけました。")
            ada.wait_for("見つけました。", ".messages")
            for one in (ada, ben):
                one.wait_for("1 person here with you", "header.topic")
                assert one.text("header.topic h1") == NAME
            photograph(ada, "group-talk")
            say(ben, "Something rude.")
            ada.wait_for("Something rude.", ".messages")
            for _ in range(2):
                ada.run("document.querySelector('.message:last-child .retract').click()")
            ben.wait("deletion", lambda: "rude" not in ben.text(".messages"))

            ben.click(".pages .invite")
            ben.wait_for("Only the owner and the admins", ".notice")
            open_members(ben)
            ben.wait_for("Ada Owner", ".persons")
            assert not ben.text("#members .remove")
            open_members(ada)
            ada.wait_for("<i>Ben</i> Member", ".persons")
            for role in ("Admin", "Member"):
                ada.click(".persons .role")
                for one in (ada, ben):
                    one.wait_for(f"<i>Ben</i> {role}", ".persons")
            confirm(ada, ".persons .remove")
            ada.wait("shorter list", lambda: "Ben" not in ada.text(".persons"))
            ada.click("#members .close")
            ben.wait_for("You were removed", ".standing")
            assert not ben.text(".composer")
            say(ada, "The key has moved.")
            photograph(ben, "group-removed")
            choose(ben, name="Ben", theme="dark", language="ja")
            ben.wait_for("外されました", ".standing")
            ben.wait_for("The key is under the mat.", ".messages")
            assert "has moved" not in ben.text()
            photograph(ben, "group-removed-ja")

            paste(ben, invitation_of(ada))
            ben.wait_for("The key has moved.", ".messages")
            say(ben, "Back again.")
            ada.wait_for("Back again.", ".messages")
            open_members(ben)
            photograph(ben, "group-members-ja")
            ben.click("#members .close")
            ben.click("header.topic button")
            ben.click("header.topic button")  # confirm
            ben.wait("no topic", lambda: not ben.text(".topics").strip())
            assert topics_of(ben) == []
            ada.wait_for("1 member", ".open-members")


def test_a_refused_invitation_says_why_and_a_linked_device_is_the_same_person(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    with (
        window(display, tmp_path / "ada", network) as ada,
        window(display, tmp_path / "other", network) as other,
        Kukuri.open("ben", ephemeral=True, command=SIDECAR, env=os.environ | network) as ben,
    ):
        create(ada, "Ada")
        withdrawn = invitation_of(ada)
        open_members(ada)
        ada.wait_for("An invitation, open until", "#members")
        ada.click(".unused button")
        ada.wait("withdrawal", lambda: not ada.text(".unused"))
        assert not ada.text("#members .withdrawn")  # There is no other member who could honour it.
        ada.click("#members .close")
        used = invitation_of(ada)
        ben.join(used, me={"name": "Ben"})
        ada.wait_for("1 person here with you", "header.topic")
        params = {"topic_id": topics_of(ada)[0]["topic_id"], "expires_in_ms": 1}
        paste(other, invoke(ada, "call", method="topic.invite", params=params)["invitation"])
        other.wait_for("has expired", ".refusal")
        for invitation, why in ((withdrawn, "was withdrawn"), (used, "was already used")):
            paste(other, invitation)
            other.wait_for(why, ".standing")
        photograph(other, "group-used")

        paste(other, offered(ada, ".link"))
        other.wait_for("2 members", ".open-members")
        say(other, "From my other computer.")
        ada.wait_for("From my other computer.", ".message[data-own]")
        for one in (ada, other):
            one.wait_for("Ada", ".message .author")
            one.wait_for("1 person here with you", "header.topic")
        invitation_of(ada)
        open_members(ada)
        ada.wait("invitation", lambda: ada.text(".unused"))
        photograph(ada, "group-members")
        confirm(ada, ".devices .remove")
        other.wait_for("removed", ".standing")
        assert "Ada Owner" in ada.text(".persons")


def test_a_keeper_is_no_person_and_serves_a_picture_and_old_messages(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    def shown() -> list[str]:
        return list(ada.run("return Array.from(document.querySelectorAll('.message p'), (p) => p.innerText)"))

    env, picture = os.environ | network, io.BytesIO()
    night_train().save(picture, "JPEG")
    with ExitStack() as stack:
        with window(display, tmp_path / "ada", network) as ada:
            create(ada, "Ada")
            (tmp_path / "invitations.txt").write_text(offered(ada, ".keeper"))
            serve = [SIDECAR, "serve", "keeper", "--data-dir", "keeper", "--invitations", "invitations.txt"]
            keeper = stack.enter_context(subprocess.Popen([*serve, "--files", "1G"], cwd=tmp_path, env=env))
            stack.callback(keeper.terminate)
            ada.wait_for("Nobody else is online · 1 keeper", "header.topic")
            assert (ada.text(".people"), ada.text(".me small")) == ("", "Ready")
            ben = stack.enter_context(Kukuri.open("ben", ephemeral=True, command=SIDECAR, env=env))
            room = ben.join(invitation_of(ada), me={"name": "Ben"})
            ada.wait_for("1 person here with you · 1 keeper", "header.topic")
        for number in range(120):
            room.send({"name": "Ben", "text": f"Stop {number}"})
        assert room.kept(room.share(picture.getvalue(), fields={"name": "Ben", "text": ""})) == "kept"
        ben.close()

        with window(display, tmp_path / "ada", network) as ada:
            ada.wait_for(NAME, ".topics")
            ada.click(".topics a")
            # The group may open at its first unread message.
            scroll = "document.querySelector('.messages')?.scrollTo(0, 1e6)"
            ada.wait("picture", lambda: ada.run(f"{scroll}; return document.images[0]?.naturalWidth") == 960)
            photograph(ada, "group-kept-picture")
            ada.reload()
            ada.wait("newest page", lambda: "Stop 119" in shown())
            assert "Stop 0" not in shown()
            ada.wait(
                "first message",
                lambda: ada.run("document.querySelector('.messages').scrollTop = 0") or "Stop 0" in shown(),
            )
            assert shown()[:120] == [f"Stop {number}" for number in range(120)]
            photograph(ada, "group-scrolled-back")


def test_a_person_in_doubt_is_told_and_confirmed(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    def node(name: str) -> Kukuri:
        return Kukuri.open(name, data_dir=tmp_path / name, command=SIDECAR, env=os.environ | network)

    def reopen(one: Window) -> None:
        one.wait_for(NAME, ".topics")
        one.click(".topics a")
        one.wait("group", lambda: one.text(".open-members"))

    # Cem comes by Eve's invitation while Ada, who does not see that, removes Eve.
    with node("dan") as dan:
        with window(display, tmp_path / "ada", network) as ada, node("eve") as eve:
            create(ada, "Ada")
            group = {"topic_id": topics_of(ada)[0]["topic_id"]}
            invitation = invoke(ada, "call", method="topic.invite", params={**group, "uses": 9})["invitation"]
            for member in (eve, dan):
                member.join(invitation).admitted()
            ada.wait_for("3 members", ".open-members")
        with window(display, tmp_path / "cem", network) as cem:
            choose(cem, name="Cem")
            paste(cem, invitation)
            cem.wait_for("4 members", ".open-members")
    with window(display, tmp_path / "ada", network) as ada:
        reopen(ada)
        invoke(ada, "call", method="group.remove", params={**group, "endpoint_id": eve.id})
        with node("dan"), window(display, tmp_path / "cem", network) as cem:
            ada.wait_for("1 to confirm", ".open-members")
            cem.wait_for(NAME, ".topics")
            cem.click(".topics a")
            cem.wait_for("An admin must confirm", ".standing")
            cem.wait_for("invitation that was withdrawn", ".standing")
            photograph(cem, "group-in-doubt")
            open_members(ada)
            photograph(ada, "group-doubts")
            ada.click("#members .others button")
            cem.wait("text field", lambda: cem.text(".composer"))
            say(cem, "Thank you.")
            ada.wait_for("Thank you.", ".messages")
