"""``watch``: shows a node's health, topics, peers and traffic, updated every second."""

from __future__ import annotations

import argparse
import signal
import sys
import threading
import time
from collections import deque
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from msgspec import Struct, field

from kukuri_sidecar.terminal.host import Host, Json, SidecarGone
from kukuri_sidecar.terminal.screen import console, grid, mark, plain, print_json
from kukuri_sidecar.terminal.session import initialize, options_of, own_options

if TYPE_CHECKING:
    from rich.console import Group, RenderableType
    from rich.text import Text

PERIOD_S = 1.0
HISTORY = 40  # the traffic graphs cover this many seconds
BARS = " ▁▂▃▄▅▆▇█"
MAX_ROWS = 12  # The peer and topic tables each show at most this many rows, so that both fit on one screen.
ONLINE = {"online": "online", "local_only": "local network", "offline": "no network"}
SHORT = 10  # ids are shortened to this many characters


class View(Struct):
    """The data that ``watch`` displays: the node's current status and its recent traffic rates."""

    info: Json = field(default_factory=dict)
    health: Json = field(default_factory=dict)
    metrics: Json = field(default_factory=dict)
    topics: list[Json] = field(default_factory=list)
    peers: list[Json] = field(default_factory=list)
    up: deque[int] = field(default_factory=lambda: deque(maxlen=HISTORY))
    down: deque[int] = field(default_factory=lambda: deque(maxlen=HISTORY))

    def refresh(self, host: Host) -> None:
        """Fetch the node's current info, health, metrics, topics and peers from the sidecar."""
        self.info = host.call("node.info")
        self.health = host.call("health.get")
        self.metrics = host.call("metrics.get")
        self.topics = host.call("topic.list")["topics"]
        self.peers = host.call("peer.list", state="connected")["peers"]
        self.up.append(self.metrics["bandwidth"]["up_bytes_per_s"])
        self.down.append(self.metrics["bandwidth"]["down_bytes_per_s"])


def run(arguments: argparse.Namespace) -> int:
    """Display the node's live status until the user presses Ctrl-C or ``--seconds`` have passed."""
    view, screen = View(), console()
    with Host(own_options(arguments)) as host:
        initialize(host, options_of(arguments))
        for topic in arguments.topic:
            host.call("topic.join", topic=topic, access="public", visitor=True)
        updates = _updates(view, host, arguments.seconds or float("inf"))
        if arguments.json:
            for _ in updates:
                print_json({"health": view.health, "topics": view.topics, "peers": view.peers})
        elif sys.stdout.isatty():
            from rich.live import Live

            with Live(console=screen, screen=True, auto_refresh=False) as live:
                for _ in updates:
                    live.update(draw(view), refresh=True)
        else:  # stdout is not a terminal, so print only the final state
            for _ in updates:
                pass
            if view.info:
                screen.print(draw(view))
    return 0


def _updates(view: View, host: Host, seconds: float) -> Iterator[None]:
    """Update the view once a second, until ``seconds`` have passed or the user presses Ctrl-C."""
    is_over = threading.Event()
    # Handle Ctrl-C with a flag. Rendering runs imports and finalizers, which can swallow a KeyboardInterrupt.
    signal.signal(signal.SIGINT, lambda *_: is_over.set())
    ends = time.monotonic() + seconds
    while not is_over.is_set() and time.monotonic() < ends:
        try:
            view.refresh(host)
        except SidecarGone:
            if is_over.is_set():  # Ctrl-C in a terminal reaches the sidecar too
                return
            raise
        yield
        is_over.wait(PERIOD_S)


def draw(view: View) -> Group:
    """Render the node's health, traffic, topics and peers as one screen."""
    from rich.console import Group
    from rich.text import Text

    health, rates = view.health, view.metrics["bandwidth"]
    head = Text.assemble(
        mark(health["overall"], health["overall"]),
        (f"  {ONLINE[health['online']]}", "dim"),
        f"   {_count(health['peers']['connected'], 'peer')}",
        ("   you are ", "dim"),
        _colored(view.info["endpoint_id"]),
    )
    flow = Text.assemble(
        ("↓ ", "cyan"),
        f"{_size(rates['down_bytes_per_s'])}/s ",
        (_curve(view.down), "cyan"),
        ("   ↑ ", "magenta"),
        f"{_size(rates['up_bytes_per_s'])}/s ",
        (_curve(view.up), "magenta"),
    )
    parts = Text()
    for name, part in health["components"].items():
        if part["state"] not in ("idle", "disabled"):
            parts.append_text(mark(part["state"], name)).append("  ")
    return Group(head, flow, parts, Text(), _topics(view.topics), Text(), _peers(view.peers))


def _topics(topics: list[Json]) -> RenderableType:
    from rich.text import Text

    if not topics:
        return Text("no topic is joined: kukuri-sidecar watch --topic NAME", "dim")
    table = grid("topic", "state", ">neighbours", ">known", ">in", ">out", ">last message")
    for topic in topics[:MAX_ROWS]:
        state = Text(topic["state"], {"joined": "green", "isolated": "yellow"}.get(topic["state"], "cyan"))
        table.add_row(
            Text(plain(topic["name"] or topic["topic_id"][:SHORT]), "bold"),
            state,
            str(len(topic["neighbors"])),
            str(topic["known_peers"]),
            str(topic["messages_in"]),
            str(topic["messages_out"]),
            _ago(topic["last_received_ms"]),
        )
    return table


def _peers(peers: list[Json]) -> RenderableType:
    from rich.text import Text

    if not peers:
        return Text("nobody is connected yet", "dim")
    table = grid("peer", "address", ">round trip", "found by", ">topics", ">connected")
    for peer in peers[:MAX_ROWS]:
        table.add_row(
            _colored(peer["endpoint_id"]),
            str(peer["address"] or peer["path"]),
            "" if peer["rtt_ms"] is None else f"{peer['rtt_ms']} ms",
            ", ".join(peer["found_by"]),
            str(len(peer["topics"])),
            _ago(peer["connected_ms"]),
        )
    if len(peers) > MAX_ROWS:
        table.add_row(Text(f"and {len(peers) - MAX_ROWS} more", "dim"))
    return table


def _colored(endpoint_id: str) -> Text:
    """Return the shortened id, in a colour derived from the id."""
    from rich.text import Text

    colours = ("cyan", "magenta", "green", "yellow", "blue", "bright_cyan", "bright_magenta", "bright_green")
    return Text(endpoint_id[:SHORT], colours[int(endpoint_id[:4], 16) % len(colours)])


def _curve(values: Iterable[int]) -> str:
    shown = list(values)
    most = max(shown, default=0) or 1
    return "".join(BARS[round((len(BARS) - 1) * value / most)] for value in shown)


def _size(count: int) -> str:
    return f"{count} B" if count < 1000 else f"{count / 1000:.1f} kB"


def _ago(unix_ms: int | None) -> str:
    if unix_ms is None:
        return "never"
    seconds = max(0, round(time.time() - unix_ms / 1000))
    minutes, hours = seconds // 60, seconds // 3600
    return f"{hours} h" if hours else f"{minutes} min" if minutes else f"{seconds} s"


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"
