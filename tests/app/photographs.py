"""`make app-photographs`: creates the README's pictures of the example app from the real app (root).

Nine sidecars publish in a lab, some of them far away; the pictures show what the app really displayed.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from app.kanoko import ROOT, SIDECAR, choose_file, screen, window
from app.webdriver import Window
from lab.net import Host, Lab, lab
from lab.wire import inside

if TYPE_CHECKING:
    from PIL import Image

OUT = ROOT / "host-example" / "tauri" / "pictures"
DELAYS_S = (0.002, 0.006, 0.011, 0.019, 0.035, 0.048, 0.062, 0.09, 0.004)
DHT_NETWORKS, DHT_NODES = 12, 24
COLOURS = 256  # of a picture: a third of the size, without a visible difference


def main() -> None:
    OUT.mkdir(exist_ok=True)
    with lab(delay_s=0.001) as net, ExitStack() as stack:
        config, env = servers(net, stack)
        homes = [net.host() for _ in DELAYS_S]
        for home, delay_s in zip(homes, DELAYS_S, strict=True):
            net.far(home, delay_s=delay_s)
        village = {"config": config, "homes": [home.prefix for home in homes], "unrepeated": ["夜行列車"]}
        stack.enter_context(people(village))
        display = stack.enter_context(screen())
        profile = Path(stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        with inside(net.host().name), window(display, profile, env) as one:
            session(one)


def servers(net: Lab, stack: ExitStack) -> tuple[dict[str, Any], dict[str, str]]:
    """Start a DHT and the record servers.

    Return their configuration, for the other sidecars and for the app.
    """
    crowd, records = net.host(1 + DHT_NETWORKS), net.host()
    program = [sys.executable, str(ROOT / "tests" / "bench" / "dht_crowd.py")]
    net_prefix = ".".join(crowd.address.split(".")[:2])
    numbers = [net_prefix, crowd.number + 1, DHT_NETWORKS, DHT_NODES, 0]
    nodes = stack.enter_context(served(crowd, [*program, *map(str, numbers)]))
    serve = [str(SIDECAR), "serve", "pkarr-relay", "--bind", f"{records.address}:80"]
    stack.enter_context(served(records, [*serve, "--dns", f"{records.address}:53"]))
    relay, dns = f"http://{records.address}", f"{records.address}:53"
    config = {
        "enable_local": False,
        "net": {"bind_v6": None},
        "dht": {"bootstrap_nodes": nodes},
        "dns": {"servers": [dns], "origins": ["iroh.test."]},
        "pkarr": {"relays": [relay]},
        "relay": {"urls": []},
    }
    env = {
        "KUKURI_SIDECAR_ENABLE_LOCAL": "true",
        "KUKURI_SIDECAR_NET__BIND_V6": "null",
        "KUKURI_SIDECAR_DHT__BOOTSTRAP_NODES": ",".join(nodes),
        "KUKURI_SIDECAR_DNS__SERVERS": dns,
        "KUKURI_SIDECAR_DNS__ORIGINS": "iroh.test.",
        "KUKURI_SIDECAR_PKARR__RELAYS": relay,
        "KUKURI_SIDECAR_RELAY__URLS": "",
    }
    return config, env


@contextmanager
def served(host: Host, command: Sequence[str]) -> Iterator[Any]:
    """Run a server that prints one line of JSON when it is ready and ends with its stdin."""
    pipe = subprocess.PIPE
    with subprocess.Popen([*host.prefix, *command], stdin=pipe, stdout=pipe, text=True) as process:
        assert process.stdout is not None
        yield json.loads(process.stdout.readline())


@contextmanager
def people(village: dict[str, Any]) -> Iterator[None]:
    program = ["node", str(ROOT / "host-example" / "tauri" / "dev" / "village.mjs"), "5"]
    env = {**os.environ, "VILLAGE": json.dumps(village), "KUKURI_SIDECAR_BIN": str(SIDECAR)}
    with subprocess.Popen(program, stdin=subprocess.PIPE, env=env):
        yield


def session(one: Window) -> None:
    """Do what a user does who opens the app for the first time."""
    choose(one, name="Noa")
    one.wait("mark", lambda: one.run("return document.querySelector('.greeting .dot') !== null"))
    photograph(one, "welcome")
    one.type("#join", "sourdough\ue007")
    one.wait("searches", lambda: "Looked" in one.text(".alone"))
    time.sleep(3)
    photograph(one, "alone")
    time.sleep(20)  # lets the others talk before the app joins them
    one.type("#join", "night trains\ue007")
    one.wait_for("night trains", "header.topic")
    one.wait("history", lambda: one.run("return document.querySelector('.away + .message') !== null"))
    photograph(one, "history")
    one.wait("conversation", lambda: one.run("return document.querySelectorAll('.message').length") >= 8)
    one.type(".composer textarea", "Ten o’clock it is. I take the bunk by the door.\ue007")
    one.wait("answers", lambda: one.run("return document.querySelectorAll('.message').length") >= 11)
    with tempfile.NamedTemporaryFile(suffix=".png") as file:
        night_train().save(file.name)
        choose_file(one, Path(file.name))
    one.wait("picture", lambda: one.run("return document.images[0]?.naturalWidth"))
    one.wait(
        "answer", lambda: one.run("return document.querySelector('.message:has(img) + .message') !== null")
    )
    in_view = "const list = document.querySelector('.messages');"
    in_view += "return list.scrollHeight - list.scrollTop - list.clientHeight < 2"
    one.wait("end of the list", lambda: one.run(in_view))
    photograph(one, "talk")
    one.click(".pages .invite")
    one.wait("code", lambda: one.run("return document.querySelector('.code') !== null"))
    photograph(one, "invitation")
    one.click("dialog .close")
    choose(one, name="Noa", theme="dark", language="ja")
    one.type("#join", "夜行列車\ue007")
    one.wait_for("夜行列車", "header.topic")
    one.wait("conversation", lambda: one.run("return document.querySelectorAll('.message').length") >= 5)
    one.type(".composer textarea", "いいですね。私も乗ってみたいです。\ue007")
    one.wait_for("いいですね", ".messages")
    one.wait("acknowledgement", lambda: not one.text(".fate"))
    photograph(one, "dark")
    choose(one, name="Noa")
    one.click("a[href='#settings']")
    time.sleep(1)
    photograph(one, "settings")
    one.click(".topics a")
    one.click("header.topic button")
    one.click("header.topic button")  # confirm
    one.click("a[href='#network']")
    one.click(".examination button")
    one.wait("findings", lambda: one.run("return document.querySelector('.examination p') !== null"))
    time.sleep(90)  # until the plots contain data
    photograph(one, "network")


def night_train() -> "Image.Image":
    """Draw a picture for the user to send."""
    from PIL import Image, ImageDraw

    picture = Image.new("RGB", (960, 400), "#17304f")
    draw = ImageDraw.Draw(picture)
    draw.ellipse((760, 40, 850, 130), "#f3ead0")
    hills = [(0, 250), (170, 140), (330, 230), (520, 120), (740, 240), (960, 170), (960, 400), (0, 400)]
    draw.polygon(hills, "#24446b")
    draw.rectangle((0, 330, 960, 400), "#0f2036")
    for left in range(70, 800, 270):
        draw.rounded_rectangle((left, 250, left + 260, 326), 16, "#8f3b45")
        for window_left in range(left + 22, left + 230, 45):
            draw.rounded_rectangle((window_left, 268, window_left + 32, 294), 5, "#f2c14e")
    return picture


def choose(one: Window, *, name: str, theme: str = "light", language: str = "en") -> None:
    choices = json.dumps({"name": name, "theme": theme, "language": language})
    one.run("localStorage.setItem('choices', arguments[0])", choices)
    one.reload()
    one.wait("page", lambda: one.text("h1"))
    time.sleep(1)  # until the fonts are loaded and the first status is shown


def photograph(one: Window, name: str) -> None:
    path = OUT / f"{name}.png"
    one.photograph(path)
    from PIL import Image

    with Image.open(path) as picture:
        small = picture.convert("RGB").quantize(COLOURS, kmeans=5, dither=Image.Dither.NONE)
    small.save(path, optimize=True)
    print(f"{path.relative_to(ROOT)} {path.stat().st_size / 1000:.0f} kB")


if __name__ == "__main__":
    main()
