"""The ``chat`` command. It understands plain text and the JSON messages of the chat in host-example/node."""

from __future__ import annotations

import argparse
import json
import sys
import threading
from base64 import b64decode, b64encode

from kukuri_sidecar.terminal.host import Host, Json, RpcError
from kukuri_sidecar.terminal.screen import console, plain, print_json
from kukuri_sidecar.terminal.session import initialize, options_of, own_options
from kukuri_sidecar.terminal.streams import typed_lines

EXIT_UNDELIVERED = 1
DELIVERY_S = 30.0  # how long to wait for delivery before exiting; equals the default of queue_ttl_ms
SHORT = 10
CLEAR_LINE = "\r\x1b[K"
PROMPT = "› "
END_KEYS = "Ctrl-Z and Enter" if sys.platform == "win32" else "Ctrl-D"


class Chat:
    """Prints events above the line that is being typed, and tracks the delivery of our messages."""

    def __init__(self, *, as_json: bool) -> None:
        self._as_json = as_json
        self._is_live = sys.stdin.isatty() and sys.stdout.isatty() and not as_json
        self._screen = console()
        self._fates: dict[str, str] = {}
        self._told = threading.Condition()

    def on_event(self, event: Json) -> None:
        """Show an event."""
        if event["type"] == "topic.published":
            with self._told:
                self._fates[event["message_id"]] = event["state"]
                self._told.notify_all()
        if self._as_json:
            print_json(event)
        elif event["type"] == "topic.message":
            name, text = _read(event)
            self.say(f"{name}  ", text, style="bold cyan")
        elif event["type"] in ("topic.neighbor_up", "topic.neighbor_down"):
            sign = "+" if event["type"].endswith("up") else "-"
            self.say(f"{sign} {event['endpoint_id'][:SHORT]}", style="dim")

    def say(self, head: str, text: str = "", *, style: str = "") -> None:
        """Print a line."""
        from rich.text import Text

        if self._is_live:
            sys.stdout.write(CLEAR_LINE)
        # Soft wrapping adds no line breaks, so a long line can be copied in one piece.
        self._screen.print(Text.assemble((plain(head), style), plain(text)), soft_wrap=True)
        if self._is_live:
            self.prompt()

    def prompt(self) -> None:
        """Show the prompt."""
        if self._is_live:
            sys.stdout.write(PROMPT)
            sys.stdout.flush()

    def is_delivered(self, message_ids: list[str]) -> bool:
        """Wait until the state of every message is known; return whether all were acknowledged."""
        with self._told:
            self._told.wait_for(lambda: self._fates.keys() >= {*message_ids}, DELIVERY_S)
            return all(self._fates.get(one) == "acked" for one in message_ids)


def run(arguments: argparse.Namespace) -> int:
    """Publish each line of stdin and print incoming messages; return 1 if a sent line is not acknowledged."""
    chat, sent = Chat(as_json=arguments.json), []
    with Host(own_options(arguments), chat.on_event) as host:
        host.call("events.subscribe", types=["topic.*"])
        initialize(host, options_of(arguments))
        topic_id = host.call("topic.join", topic=arguments.topic, bootstrap=arguments.peer)["topic_id"]
        ticket = host.call("node.ticket")["ticket"]
        if not arguments.json:
            chat.say(arguments.topic, f"  type and press Enter; {END_KEYS} ends", style="bold")
            if ticket:
                chat.say(f"a friend can join with --peer {ticket}", style="dim")
        for text in typed_lines():
            if text:
                payload = json.dumps({"name": arguments.name, "text": text}, ensure_ascii=False).encode()
                try:
                    published = host.call(
                        "topic.publish",
                        topic_id=topic_id,
                        payload_b64=b64encode(payload).decode(),
                        if_isolated="queue",
                        confirm=True,
                    )
                except RpcError as exc:
                    chat.say(f"not sent: {exc}", style="red")
                else:
                    sent.append(published["message_id"])
            chat.prompt()
        return 0 if chat.is_delivered(sent) else EXIT_UNDELIVERED


def _read(event: Json) -> tuple[str, str]:
    """Return (sender name, text) of a chat message. The name is chosen by the sender and not verified."""
    text = b64decode(event["payload_b64"]).decode(errors="replace")
    who = str(event["delivered_from"][:SHORT])
    try:
        value = json.loads(text)
    except ValueError:
        return who, text
    if isinstance(value, dict) and isinstance(value.get("text"), str):
        return str(value.get("name") or who), value["text"]
    return who, text
