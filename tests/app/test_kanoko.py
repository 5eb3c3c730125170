"""`make app-test`: the example app, compiled by cargo and run headless."""

import io
import os
import signal
import subprocess
from base64 import b64encode
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from kukuri_client import Kukuri, Sidecar

from app.kanoko import SIDECAR, choose_file, goes, invoke, sidecar_of, window
from app.webdriver import Window
from inputs.test_pasted_peers import PEER_FORMS
from kits.room_secrets import OTHER_PASSWORD, PASSWORD

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
TOPIC = "allotment gardens"


def join(one: Window, topic: str = TOPIC) -> None:
    one.wait("page", lambda: one.text("h1"))
    one.type(".greeting input", f"{topic}\ue007")
    one.wait_for(topic, "header.topic")


def say(one: Window, text: str) -> None:
    one.type(".composer textarea", f"{text}\ue007")
    one.wait_for(text, ".messages")


def paste(one: Window, text: str) -> None:
    """Replace the text of the join field as the clipboard would, and submit it."""
    one.wait("page", lambda: one.text("h1"))
    one.run(
        "const field = document.querySelector('#join'); field.focus(); field.select();"
        "document.execCommand('insertText', false, arguments[0]); field.form.requestSubmit()",
        text,
    )


def invitation_of(one: Window) -> str:
    one.click(".pages .invite")
    text = one.wait("invitation", lambda: one.text(".ticket"))
    one.click("dialog .close")
    one.wait("closed dialog", lambda: not one.text(".ticket"))
    return str(text)


def join_private(one: Window, name: str, password: str | None = None, way: str = "invitation") -> None:
    # The button moves when the name and the fonts have come.
    script = "return document.querySelector('.me .dot') !== null && document.fonts.status === 'loaded'"
    one.wait("page", lambda: one.run(script))
    one.click(".open-private")
    one.wait("form", lambda: one.text("#private form"))
    one.type("#private-name", name)
    assert one.run("return document.querySelector('#private :checked').value") == "group"
    one.click(f"#private [value={'password' if password else way}]")
    if password:
        one.wait_for("Show the password", "#private")
        one.type("#private-password", password)
    one.click("#private .strong")
    one.wait("closed form", lambda: not one.text("#private form"))
    one.wait_for("Group" if way == "group" else "Private", "header.topic .padlock")


def leave(one: Window) -> None:
    """Leave a topic of which others have everything, so that no question comes."""
    one.click("header.topic button")
    one.wait_for("this is you")


def topics_of(one: Window) -> list[dict[str, Any]]:
    return list(invoke(one, "call", method="topic.list", params={})["topics"])


def test_the_first_page_has_one_field(display: str, network: dict[str, str], tmp_path: Path) -> None:
    with window(display, tmp_path, network) as one:
        one.wait_for("this is you")
        assert one.run("return document.querySelectorAll('input').length") == 1


def test_a_typed_name_is_tidied_with_a_notice(display: str, network: dict[str, str], tmp_path: Path) -> None:
    with window(display, tmp_path, network) as one:
        paste(one, "cafe\u0301\u3000")
        notice = one.wait("notice", lambda: one.text(".notice"))
        assert "around the name were removed" in notice
        assert "NFC" in notice
        one.wait_for("caf\xe9", "header.topic")


def test_the_status_line_agrees_with_the_network_page(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    with window(display, tmp_path, network) as one:
        one.wait_for("this is you")
        one.click("a[href='#network']")
        one.wait_for("Everything works", ".verdict")
        assert one.text(".me small") == "Ready"


def test_an_invitation_brings_a_friend_into_the_topic(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    topic, env = "Night Trains 夜行", network | {"KUKURI_SIDECAR_ENABLE_DHT": "false"}
    with window(display, tmp_path / "ada", env) as ada, window(display, tmp_path / "ben", env) as ben:
        join(ada, topic)
        invitation = invitation_of(ada)
        paste(ben, PEER_FORMS["several"](invitation))
        ben.wait_for(topic, "header.topic")
        say(ben, "こんにちは")
        ada.wait_for("こんにちは", ".messages")

        # Each refusal clears the notice, so every form has to produce its own.
        assert invitation.startswith("kukuritopic")
        ticket = invoke(ada, "call", method="node.ticket", params={})["ticket"]
        invitation = f"kanoko:{topic.encode().hex()}--peer={ticket}"  # as earlier versions wrote it
        for name, form in PEER_FORMS.items():
            whole = ticket if "peer" in form("") else invitation
            paste(ben, form(whole))
            ben.wait(f"connection ({name})", lambda: "You are connected" in ben.text(".notice"))
            paste(ben, form(whole[:-9]))
            ben.wait_for("Copy all of it", ".refusal")
        assert ben.text(".topics").strip() == topic
        paste(ada, invitation)
        ada.wait_for("your own invitation", ".refusal")


def test_a_private_topic_opens_by_invitation_and_stays_private(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    name, env = "<b>staff</b>", network | {"KUKURI_SIDECAR_ENABLE_DHT": "false"}
    with window(display, tmp_path, env) as ada, Sidecar([str(SIDECAR)], env=os.environ | env) as ben:
        ben.call("initialize", api_version=1, client={"name": "ben"}, ephemeral=True)
        join_private(ada, name)
        say(ada, "Under the mat.")
        ada.click(".pages .invite")
        ada.wait_for("keeper", "#invitation .keeper")
        assert "Secret" in ada.text("#invitation .padlock")
        ada.run("navigator.clipboard.writeText = async (text) => { window.copied = text }")
        ada.click("#invitation .keeper")
        kept = ben.call("topic.join", invitation=ada.wait("copy", lambda: ada.run("return window.copied")))
        assert kept["access"] == "keeper"
        ada.click("#invitation .close")
        topic_id = kept["topic_id"]
        ben.call("topic.leave", topic_id=topic_id)
        assert ben.call("topic.join", invitation=invitation_of(ada))["access"] == "private"
        ada.wait("history at Ben's", lambda: ben.call("topic.history", topic_id=topic_id)["messages"])

        # Ada leaves, and comes back by Ben's invitations.
        invitation = ben.call("topic.invite", topic_id=topic_id)["invitation"]
        leave(ada)
        paste(ada, invitation[:40])
        ada.wait_for("Copy all of it", ".refusal")
        assert topics_of(ada) == []
        paste(ada, ben.call("topic.invite", topic_id=topic_id, role="keeper")["invitation"])
        ada.wait_for("Keeper", "header.topic .padlock")
        assert not ada.text(".composer")
        leave(ada)
        paste(ada, name)
        ada.wait_for("Public", "header.topic")
        public = ben.call("topic.join", invitation=invitation_of(ada))
        assert (public["access"], public["name"]) == ("public", name)
        paste(ada, PEER_FORMS["several"](invitation))
        ada.wait_for("Private", "header.topic .padlock")
        ben.call(
            "topic.publish",
            topic_id=topic_id,
            payload_b64=b64encode(b"Behind the shed.").decode(),
            if_isolated="queue",
        )
        ada.wait_for("Behind the shed.", ".messages")
        assert ada.text("header.topic h1") == name
        assert ada.text(".topics").count("Private") == 1

        saved = tmp_path / "dev.kukuri.kanoko/kukuri/topics.json"  # saved within 5 s
        private = saved.with_name("private-topics.json")
        ada.wait(
            "topics on disk",
            lambda: all(one.exists() and name in one.read_text() for one in (saved, private)),
        )
        first = sidecar_of(ada)
        os.kill(first, signal.SIGKILL)
        ada.wait("successor", lambda: sidecar_of(ada) != first)
        ada.reload()
        ada.wait_for("Behind the shed.", ".messages")
        ada.wait_for("Private", "header.topic .padlock")
        assert sorted(topic["access"] for topic in topics_of(ada)) == ["private", "public"]
        stored = ada.run("return JSON.stringify(localStorage) + location.href").lower()
        assert "positions" in stored
        assert not any(secret in stored for secret in ("under the mat", "behind the shed", "kukuritopic"))


def test_a_name_and_a_password_determine_a_private_topic(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    with window(display, tmp_path, network) as one:
        join_private(one, "staff", PASSWORD)
        same = invoke(one, "call", method="topic.join", params={"topic": "staff", "password": PASSWORD})
        assert not same["created"]
        join_private(one, "staff", OTHER_PASSWORD)
        assert [topic["access"] for topic in topics_of(one)] == ["private", "private"]
        one.wait_for(f"staff · {same['topic_id'][:4]}", ".topics")
        one.reload()
        one.wait_for("Private", "header.topic .padlock")
        assert PASSWORD.split()[0] not in one.run("return JSON.stringify(localStorage) + location.href")


def test_two_windows_meet_by_a_topics_name_and_talk(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    with ExitStack() as stack:
        ada, ben = (stack.enter_context(window(display, tmp_path / name, network)) for name in ("ada", "ben"))
        for one in (ada, ben):
            join(one)
        for one in (ada, ben):
            one.wait_for("1 person here with you", "header.topic")
        say(ada, "Are the beans up yet?")
        ben.wait_for("Are the beans up yet?", ".messages")
        say(ben, "Since Tuesday, 火曜日から.")
        ada.wait_for("Since Tuesday, 火曜日から.", ".messages")
        ada.wait("acknowledgement", lambda: "on its way" not in ada.text(".messages"))
        sides = "return [...document.querySelectorAll('.message')].map((m) => getComputedStyle(m).textAlign)"
        assert [[side == "right" for side in one.run(sides)] for one in (ada, ben)] == [
            [True, False],
            [False, True],
        ]
        assert "One dot per person" in ada.text(".side")
        assert "Each dot is a person" in ada.text(".around")

        # After a reload the page gets past messages from the sidecar.
        ada.run("localStorage.clear(); Storage.prototype.setItem = () => {}")
        ada.reload()
        ada.wait_for("Since Tuesday, 火曜日から.", ".messages")
        say(ben, "The radishes, too.")
        ada.wait_for("The radishes, too.", ".messages")
        assert ada.text(".messages").count("Since Tuesday") == 1


def test_pictures_travel_both_ways(display: str, network: dict[str, str], tmp_path: Path) -> None:
    def sizes() -> object:
        return ada.run("return [...document.images].map((one) => [one.naturalWidth, one.naturalHeight])")

    from PIL import Image  # Only `make app-test` installs it.

    Image.effect_noise((3200, 1600), 90).save(tmp_path / "large.png")
    (tmp_path / "text.png").write_text("no picture")
    small = io.BytesIO()
    Image.new("RGB", (60, 40), "teal").save(small, "JPEG")
    env = os.environ | network
    with (
        window(display, tmp_path, network) as ada,
        Kukuri.open("ben", ephemeral=True, command=SIDECAR, env=env) as ben,
    ):
        for enter in (lambda: join_private(ada, "album"), lambda: paste(ada, "gallery")):
            enter()
            ada.wait("empty topic", lambda: ada.text(".alone") and not sizes())
            room = ben.join(invitation_of(ada), me={"name": "Ben"})
            messages = room.messages(past=True)
            choose_file(ada, tmp_path / "text.png")
            ada.wait_for("no picture that Kanoko can read", ".notice")
            choose_file(ada, tmp_path / "large.png")
            with Image.open(room.fetch(messages.get(60).data["file"]).path) as got:
                assert (got.format, got.width, got.width <= 1600) == ("JPEG", 2 * got.height, True)
            room.share(small.getvalue(), fields={"name": "Ben", "text": ""})
            if room.access == "public":
                ada.wait_for("Show the picture", ".messages")
                assert len(invoke(ada, "call", method="blob.list", params={})["blobs"]) == 1
                ada.click("p.photo button")
            ada.wait("both pictures", lambda got=got: sizes() == [[*got.size], [60, 40]])
            leave(ada)
            assert invoke(ada, "call", method="blob.list", params={})["blobs"] == []


def test_everybody_who_is_here_is_listed_by_name(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    def lists(names: list[str]) -> None:
        script = "return Array.from(document.querySelectorAll('.people .row span'), (name) => name.innerText)"
        one.wait("list", lambda: sorted(one.run(script)) == names)
        one.wait_for(f"{len(names)} people here with you", "header.topic")
        assert one.text(".me small") == f"{len(names)} people in your topics"
        assert one.run("return document.querySelectorAll('.knots i').length") == len(names)

    names = [f"<i>{letter}" for letter in "ABCDEFG"]  # more than a node has neighbours
    with window(display, tmp_path, network) as one, ExitStack() as stack:
        join(one)
        invitation, rooms = invitation_of(one), []
        for name in names:
            node = Kukuri.open("member", ephemeral=True, command=SIDECAR, env=os.environ | network)
            rooms.append(stack.enter_context(node).join(invitation, me={"name": name}))
        lists(names)
        rooms.pop().leave()
        lists(names[:-1])
        one.click("a[href='#settings']")
        one.wait("settings", lambda: one.text("main.settings h1"))
        one.type("main.settings input", "Noa\ue004")
        one.wait("new name", lambda: {"name": "Noa"} in [member.state for member in rooms[0].members])


def test_a_newcomer_reads_what_was_said_before_also_after_a_restart(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    said = ["Beans?", "Not yet.", "Radishes, then."]

    def shows_all(one: Window) -> None:
        script = "return Array.from(document.querySelectorAll('.message p'), (line) => line.innerText)"
        one.wait("history", lambda: one.run(script) == said)

    chat, env, pipe = [SIDECAR, "chat", TOPIC, "--history"], os.environ | network, subprocess.PIPE
    with subprocess.Popen(chat, stdin=pipe, stdout=pipe, text=True, env=env) as keeper:
        assert keeper.stdout is not None
        ticket = next(line for line in keeper.stdout if "--peer" in line).split()[-1]
        subprocess.run([*chat, "--peer", ticket], input="\n".join(said), text=True, env=env, check=True)
        with window(display, tmp_path / "cy", network) as cy:
            # The page saves nothing, so after the restart only the sidecar can know the messages.
            cy.run("Storage.prototype.setItem = () => {}")
            join(cy)
            shows_all(cy)
            cy.wait_for("Said before you came", ".messages")
            sidecar = sidecar_of(cy)
            cy.wait("topic on disk", (tmp_path / "cy/dev.kukuri.kanoko/kukuri/topics.json").exists)
    assert goes(sidecar)
    with window(display, tmp_path / "cy", network) as cy:
        cy.wait_for(TOPIC, ".topics")
        cy.click(".topics a")
        shows_all(cy)


def test_a_killed_app_leaves_no_process(display: str, network: dict[str, str], tmp_path: Path) -> None:
    with window(display, tmp_path, network) as one:
        sidecar = sidecar_of(one)
        app = int(Path(f"/proc/{sidecar}/stat").read_text().rsplit(")", 1)[1].split()[1])
        os.kill(app, signal.SIGKILL)
        one.is_dead = True
        assert goes(app)
        assert goes(sidecar)


def test_a_closed_window_ends_the_sidecar(display: str, network: dict[str, str], tmp_path: Path) -> None:
    with window(display, tmp_path, network) as one:
        sidecar = sidecar_of(one)
    assert goes(sidecar)


def test_a_killed_sidecar_comes_again_with_its_topics(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    with window(display, tmp_path, network) as one:
        join(one)
        saved = tmp_path / "dev.kukuri.kanoko" / "kukuri" / "topics.json"  # saved within 5 s
        one.wait("topic on disk", saved.exists)
        first = sidecar_of(one)
        os.kill(first, signal.SIGKILL)
        one.wait("successor", lambda: sidecar_of(one) != first)
        one.wait("topic", lambda: TOPIC in one.text(".topics"))


def test_the_page_may_only_do_what_its_capability_says(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    with window(display, tmp_path, network) as one:
        sidecar_of(one)
        assert "uptime_ms" in invoke(one, "call", method="ping", params={})
        for method in ("provider.register", "shutdown", "no.such"):
            assert invoke(one, "call", method=method, params={})["refused"]["kind"] == "not_allowed"
        feed = invoke(one, "subscribe", name="wrong", filter={"types": 5})
        assert invoke(one, "next", feed=feed)["refused"]["kind"] == "invalid_params"
