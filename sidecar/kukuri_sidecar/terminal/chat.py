"""The ``chat`` command, which sends and prints the messages of one gossip topic.

It accepts plain text, and also the JSON messages of the example chat in host-example/node.
"""

from __future__ import annotations

import argparse
import json
import threading
from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from datetime import datetime

from kukuri_sidecar.terminal.backlog import Backlog, read_history
from kukuri_sidecar.terminal.chat_people import HELP, NAME_CHARS, SHORT, People
from kukuri_sidecar.terminal.chat_topic import choose_topic
from kukuri_sidecar.terminal.decoding import UnusableInput, decode_text
from kukuri_sidecar.terminal.host import Host, Json, RpcError
from kukuri_sidecar.terminal.outbox import DELIVERY_S, ChatOutbox
from kukuri_sidecar.terminal.screen import console, plain, print_json, warn
from kukuri_sidecar.terminal.session import initialize, options_of, own_options
from kukuri_sidecar.terminal.streams import is_interactive, stdin_lines

EXIT_UNDELIVERED = 1
# Key: the role that an invitation to a private topic gives. Value: the words printed before it.
INVITATION_LABELS = {
    "member": "whoever has this invitation can read and write: ",
    "keeper": "a keeper with this invitation can store messages, but not read them: ",
}


class Chat:
    """Prints events above the line that is being typed, and tracks the delivery of our messages."""

    def __init__(self, *, as_json: bool, kept_messages: int) -> None:
        self.backlog = Backlog()
        self._has_history = kept_messages > 0
        self._as_json = as_json
        self.outbox = ChatOutbox(lambda text: self._print(lambda: warn(text)))
        self._people = People(lambda line: self.say(line, style="dim"))
        self.editor = None
        if is_interactive() and not as_json:
            from kukuri_sidecar.terminal.editor import LineEditor

            self.editor = LineEditor()
        self._screen = console()
        # Ids of the messages already printed, so that rereading the chat history prints nothing twice. An id
        # must stay here as long as its message stays in the history; the factor 4 is a safety margin for
        # messages that arrive out of order.
        self._shown_ids: deque[str] = deque(maxlen=4 * kept_messages)
        self._printing = threading.Lock()
        # This lock blocks history reads until a publish call has returned its message id. Otherwise we could
        # find our own message in the history and print it again.
        self._publishing = threading.Lock()

    def on_event(self, event: Json) -> None:
        """Print an event from the sidecar, and update the delivery status of our messages."""
        self.outbox.on_event(event)
        with self._printing:
            self._show_event(event)

    def _show_event(self, event: Json) -> None:
        if event["type"] == "topic.message":
            if event["late"] and self._has_history:
                self.backlog.on_late_message()
            elif not (self._has_history and event["message_id"] in self._shown_ids):
                self._show_message(event)
        elif self._as_json:
            print_json(event)
        elif event["type"] == "topic.gap" and event["keep"]:
            count = event["last_seq"] - event["first_seq"] + 1
            lines = "1 line" if count == 1 else f"{count} lines"
            self.say(f"{lines} of {self._people.name(event['author'])} did not arrive", style="yellow")
        else:
            self._people.on_event(event)

    def _show_message(self, message: Json) -> None:
        self._shown_ids.append(message["message_id"])
        if self._as_json:
            print_json(message)
            return
        name, text = _read(message, self._people.name(message["author"] or message["delivered_from"]))
        time_ms = message["author_time_ms"]
        time = f"{_local_time(time_ms)} " if self._has_history and time_ms is not None else ""
        self.say(f"{time}{name}  ", text, style="bold cyan")

    def introduce(self, name: str, joined: Json, hint: str | None, invitations: dict[str, str]) -> None:
        """Print which topic this is, and how others get into it."""
        topic_id, access = joined["topic_id"], joined["access"]
        with self._printing:
            if self._as_json:
                for role, text in invitations.items():
                    line = {"topic_id": topic_id, "access": access, "role": role, "invitation": text}
                    print_json({"type": "invitation", **line})
                return
            keys = "  type and press Enter; /help; Ctrl-D ends" if self.editor else ""
            self.say(name, f"  topic id {topic_id[:SHORT]}  {access}{keys}", style="bold")
            if hint:
                self.say(hint, style="dim")
            for role, text in invitations.items():
                self.say(
                    INVITATION_LABELS[role] if access == "private" else "invitation: ", text, style="dim"
                )

    def show_history(self, host: Host, topic_id: str) -> None:
        """Print the messages of the sidecar's history that are not on the screen yet."""
        with self._publishing:
            messages = read_history(host, topic_id)
        with self._printing:
            shown_ids = {*self._shown_ids}
            messages = [message for message in messages if message["message_id"] not in shown_ids]
            is_framed = messages and not self._as_json
            if is_framed:
                self.say("-- said earlier --", style="dim")
            for message in messages:
                self._show_message({"type": "history", "topic_id": topic_id, **message})
            if is_framed:
                self.say("-- now --", style="dim")

    @contextmanager
    def reading(self) -> Iterator[Iterator[str]]:
        """Yield an iterator over the input lines. Warn if no peer joins the topic within DELIVERY_S."""
        timer = threading.Timer(DELIVERY_S, self.outbox.warn_if_alone)
        timer.start()
        try:
            with self.editor.reading() if self.editor else nullcontext(stdin_lines()) as lines:
                yield lines
        finally:
            timer.cancel()

    def send_lines(self, host: Host, topic_id: str, name: str, lines: Iterable[str]) -> None:
        """Publish each line that is not blank, and report those that cannot be sent."""
        for number, line in enumerate(lines, 1):
            try:
                text = decode_text(line, f"line {number}")
                if text.strip().lower() in ("/who", "/help") and not self._as_json:
                    self.say(self._people.who() if "who" in text.lower() else HELP, style="dim")
                elif text.strip():
                    payload = json.dumps({"name": name, "text": text}, ensure_ascii=False).encode()
                    self.outbox.on_sent(self._publish(host, topic_id, payload))
            except (RpcError, UnusableInput) as exc:
                self.outbox.on_refused(exc)

    def _publish(self, host: Host, topic_id: str, payload: bytes) -> str:
        """Send a message and return its id. Raises RpcError."""
        with self._publishing:
            message_id: str = host.call(
                "topic.publish",
                topic_id=topic_id,
                payload_b64=b64encode(payload).decode(),
                if_isolated="queue",
                if_busy="wait",
                confirm=True,
            )["message_id"]
            with self._printing:
                self._shown_ids.append(message_id)
        return message_id

    def say(self, head: str, text: str = "", *, style: str = "") -> None:
        """Print a line."""
        from rich.text import Text

        line = Text.assemble((plain(head), style), plain(text))
        # Soft wrapping adds no line breaks, so a long line can be copied in one piece.
        self._print(lambda: self._screen.print(line, soft_wrap=True))

    def _print(self, write: Callable[[], None]) -> None:
        if self.editor:
            self.editor.print_above(write)
        else:
            write()


def run(arguments: argparse.Namespace) -> int:
    """Publish each line of stdin and print incoming messages; return 1 if a line was not delivered."""
    topic = choose_topic(arguments)
    chat = Chat(as_json=arguments.json, kept_messages=topic.kept_messages)
    with Host(own_options(arguments), chat.on_event) as host, ExitStack() as stack:
        host.call("events.subscribe", types=["topic.*"])
        initialize(host, options_of(arguments))
        joined = host.call("topic.join", bootstrap=arguments.peer, **topic.params)
        topic_id = joined["topic_id"]
        if joined["mode"] == "signed":
            state = {"name": plain(arguments.name)[:NAME_CHARS]} if arguments.name else {}
            host.call("topic.join", topic_id=topic_id, presence={"state": state})
        ticket = host.call("node.ticket")["ticket"]
        # A new key exists nowhere but in its invitation, so that is always printed.
        wanted = ("member" if arguments.private else None, arguments.invite)
        invitations = {
            role: host.call("topic.invite", topic_id=topic_id, role=role)["invitation"]
            for role in wanted
            if role
        }
        with suppress(KeyboardInterrupt):
            with chat.reading() as lines:
                hint = None if "member" in invitations else _how_to_join(topic.params, ticket)
                chat.introduce(arguments.topic or joined["name"] or "(no name)", joined, hint, invitations)
                if topic.kept_messages:
                    stack.enter_context(chat.backlog.following(lambda: chat.show_history(host, topic_id)))
                try:
                    chat.send_lines(host, topic_id, arguments.name, lines)
                except UnusableInput as exc:
                    chat.outbox.on_refused(exc)
            chat.outbox.wait()
        chat.outbox.close()
    return EXIT_UNDELIVERED if chat.outbox.has_loss else 0


def _how_to_join(params: Json, ticket: str | None) -> str | None:
    """Return what a friend needs, which in a private topic is more than our ticket."""
    if "invitation" in params:
        return "a friend needs an invitation, which --invite member prints"
    friend = "a friend who has the name and the password" if "password" in params else "a friend"
    return f"{friend} can join with --peer {ticket}" if ticket else None


def _local_time(time_ms: int) -> str:
    """Format a Unix time as hours and minutes, preceded by the weekday unless it is today."""
    time = datetime.fromtimestamp(time_ms / 1000)
    return time.strftime("%H:%M" if time.date() == datetime.now().date() else "%a %H:%M")


def _read(event: Json, who: str) -> tuple[str, str]:
    """Return (sender name, text) of a chat message. The name is chosen by the sender and not verified."""
    text = b64decode(event["payload_b64"]).decode(errors="replace")
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        return who, text
    if isinstance(value, dict) and isinstance(value.get("text"), str):
        return str(value.get("name") or who), value["text"]
    return who, text
