"""The ``chat`` command, which sends and prints the messages of one gossip topic.

It accepts plain text, and also the JSON messages of the example chat in host-example/node.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
import threading
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from datetime import datetime

from kukuri_sidecar.terminal import chat_group, chat_moderation, chat_private
from kukuri_sidecar.terminal.chat_history import CURSOR_NAME, ChatHistory
from kukuri_sidecar.terminal.chat_people import HELP, NAME_CHARS, SHORT, People
from kukuri_sidecar.terminal.chat_topic import ChatTopic, choose_topic
from kukuri_sidecar.terminal.decoding import UnusableInput, checked_text
from kukuri_sidecar.terminal.host import Host, Json, RpcError
from kukuri_sidecar.terminal.outbox import DELIVERY_S, ChatOutbox
from kukuri_sidecar.terminal.screen import console, plain, print_json, warn
from kukuri_sidecar.terminal.session import initialize, options_of, own_options
from kukuri_sidecar.terminal.streams import is_interactive, stdin_lines

EXIT_UNDELIVERED = 1
PUBLIC_TWIN = (
    "this profile has a group or a private topic of this name: add --group, --private or --ask-password, "
    "or give its invitation; --access public enters the public topic, which strangers can read"
)
LIMITS_KEPT = "--hours is ignored, as it would delete stored messages: add --discard to delete them"
# Key: the role that an invitation to a private topic gives. Value: the words printed before it.
INVITATION_LABELS = {
    "member": "whoever has this invitation can read and write: ",
    "keeper": "a keeper with this invitation can store messages, but not read them: ",
}


class Chat:
    """Prints events above the line that is being typed, and tracks the delivery of our messages."""

    def __init__(self, *, as_json: bool, has_history: bool, is_group: bool = False) -> None:
        self._has_pages = has_pages = sys.stdout.isatty() and not as_json
        self.history = ChatHistory(self, has_pages=has_pages) if has_history else None
        self.follow = {"past": not has_pages, "name": CURSOR_NAME}
        self._as_json = as_json
        self.outbox = ChatOutbox(lambda text: self._print(lambda: warn(text)), has_history=has_history)
        self._people = People(lambda line: self.say(line, style="dim"))
        self.group = chat_group.ChatGroup(self._remark, self._tell) if is_group else None
        self.editor = None
        if is_interactive() and not as_json:
            from kukuri_sidecar.terminal.editor import LineEditor

            self.editor = LineEditor()
        self._screen = console()
        self._printing = threading.Lock()
        self._sorting = threading.Lock()
        self._topic_id: str | None = None
        self._early: list[Json] = []
        self._has_shown_private = False

    def show_history(self) -> None:
        """Do as if ``has_history`` had been given. Call it before ``attend``."""
        self.history = ChatHistory(self, has_pages=self._has_pages)
        self.outbox.has_history = True

    def attend(self, topic_id: str) -> None:
        """Take only this topic's events, also those that came before its id was known."""
        with self._sorting:
            self._topic_id, early, self._early = topic_id, self._early, []
            for event in early:
                self._take(event)

    def on_event(self, event: Json) -> None:
        """Print an event from the sidecar, and update the delivery status of our messages."""
        with self._sorting:
            if self._topic_id is None:
                self._early.append(event)
            else:
                self._take(event)

    def _take(self, event: Json) -> None:
        if event.get("topic_id") not in (None, self._topic_id):
            return  # The profile's groups and remembered topics are joined too.
        if self.history and event["type"] == "topic.message":
            return  # The cursor brings it too; `show_history` comes after the subscription.
        self.outbox.on_event(event)
        if self.history:
            self.history.on_event(event)
        if event["type"] != "topic.entry":
            with self._printing:
                self._show_event(event)

    def _show_event(self, event: Json) -> None:
        if self._as_json:
            print_json(event)
        elif event["type"] == "topic.message":
            self._show_message(event)
        elif event["type"] == "topic.gap" and event["keep"]:
            count = event["last_seq"] - event["first_seq"] + 1
            lines = "1 line" if count == 1 else f"{count} lines"
            self.say(f"{lines} of {self._people.name(event['author'])} did not arrive", style="yellow")
        else:
            if self.group:
                self.group.on_event(event)
            self._people.on_event(event)

    def _show_message(self, message: Json) -> None:
        head, text = self._head_and_text(message)
        if not (self.group and message.get("to_person")):
            return self.say(f"{head}  ", text, style="bold cyan")
        self.say(
            f"[private, to {self.group.label(message['to_person'])}] {head}  ", text, style="bold magenta"
        )
        if not self._has_shown_private:
            self._has_shown_private = True
            self.note("that was a private message; what you type here goes to everybody")
        return None

    def _head_and_text(self, message: Json) -> tuple[str, str]:
        chosen, text = _read(message)
        name = chosen or self._people.name(message["author"] or message["delivered_from"])
        if self.group:
            self.group.learn(message["person"], chosen, is_current=False)
        time_ms = message["author_time_ms"]
        return f"{_local_time(time_ms)} {name}" if self.history and time_ms is not None else name, text

    def show(self, messages: list[Json], *, is_past: bool) -> None:
        """Print entries of the cursor, or a page of the history."""
        with self._printing:
            if is_past:
                self.note("said earlier")
            for message in messages:
                if self._as_json:
                    print_json(_as_line(message, is_past=is_past))
                else:
                    self._show_message(message)
            if is_past:
                self.note("now")

    def show_retraction(self, message: Json) -> None:
        """Say which line was taken back, without repeating it."""
        if self.group and self.group.moderation.expiry_hours and message.get("is_erased"):
            return  # It has expired, and nobody has taken it back.
        if self.group and self.group.moderation.hides(message["person"]):
            return  # One remark stands for all the person's lines.
        by = "" if self.group else " by its author"  # In a group, an admin can do it too.
        self.note(f"taken back{by}: the line of {self._head_and_text(message)[0]}")

    def note(self, text: str) -> None:
        """Print a remark, unless the output is for a program."""
        if not self._as_json:
            self.say(f"-- {text} --", style="dim")

    def _remark(self, lines: Iterable[tuple[str, str]]) -> None:
        if not self._as_json:
            self._say_all(lines, "dim")

    def _tell(self, line: Json) -> None:
        if self._as_json:
            with self._printing:
                print_json(line)

    def introduce(self, name: str, joined: Json, hint: str | None, invitations: dict[str, Json]) -> None:
        """Print which topic this is, and how others get into it."""
        topic_id, access = joined["topic_id"], joined["access"]
        with self._printing:
            if self._as_json:
                for role, made in invitations.items():
                    line = {"type": "invitation", "topic_id": topic_id, "access": access, "role": role}
                    print_json(line | {key: value for key, value in made.items() if value is not None})
                return
            keys = "  type and press Enter; /help; Ctrl-D ends" if self.editor else ""
            kind = "group" if self.group else access
            self.say(name, f"  topic id {topic_id[:SHORT]}  {kind}{keys}", style="bold")
            if hint:
                self.say(hint, style="dim")
            for role, made in invitations.items():
                label = INVITATION_LABELS[role] if access == "private" else "invitation: "
                label = chat_group.invitation_label(role, made) if self.group else label
                self.say(label, made["invitation"], style="dim")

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
                text = checked_text(line, f"line {number}")
                if not self._as_json and (self._obey(text.strip().lower()) or self._refuse_command(text)):
                    continue
                if text.strip():
                    payload = json.dumps({"name": name, "text": text}, ensure_ascii=False).encode()
                    self._publish(host, topic_id, payload)
            except (RpcError, UnusableInput) as exc:
                self.outbox.on_refused(exc)

    def _obey(self, line: str) -> bool:
        """Carry out a command; return False if the line is none."""
        if self.group and self.group.obey(line):
            return True
        if self.group and line == "/help":
            self.say(chat_group.HELP, style="dim")
            self.say(chat_moderation.HELP, style="dim")
        if line in ("/who", "/help"):
            self.say(self._people.who() if line == "/who" else HELP, style="dim")
        elif line not in ("/more", "/undo"):
            return False
        elif self.history is None:
            self.note(f"{line} needs --history or --forever")
        elif line == "/more":
            self.history.more()
        else:
            self.history.undo()
        return True

    def _refuse_command(self, line: str) -> bool:
        """Hold back a line that looks like an unknown command; return False if it is to be sent."""
        if not (found := re.match(r"/[A-Za-z][\w-]*(?!\S)", line)):
            return False
        why = f"{found[0]} is no command here (see /help); to send it as text, put a space before it"
        if self.editor or (sys.stdin and sys.stdin.isatty()):
            self.say(f"not sent: {why}", style="yellow")
            return True
        # Piped text may begin with a slash by chance, but a misspelt ruling must not be posted.
        if self.group and chat_moderation.is_misspelt(found[0]):
            raise UnusableInput(why)
        return False

    def _publish(self, host: Host, topic_id: str, payload: bytes) -> None:
        """Send a message. Raises RpcError."""
        message_id = host.call(
            "topic.publish",
            topic_id=topic_id,
            payload_b64=b64encode(payload).decode(),
            if_isolated="queue",
            if_busy="wait",
            confirm=True,
        )["message_id"]
        self.outbox.on_sent(message_id)
        if self.history:
            self.history.on_sent(message_id)

    def say(self, head: str, text: str = "", *, style: str = "") -> None:
        """Print a line."""
        self._say_all([(head, text)], style)

    def _say_all(self, lines: Iterable[tuple[str, str]], head_style: str) -> None:
        """Print the lines at once, and as segments, as rich's layout of a text costs more than the rest."""
        from rich.segment import Segment, Segments

        style, parts = self._screen.get_style(head_style), []
        for head, text in lines:
            parts += [Segment(plain(head), style), Segment(plain(text)), Segment.line()]
        # Soft wrapping adds no line breaks, so a long line can be copied in one piece.
        self._print(lambda: self._screen.print(Segments(parts), soft_wrap=True))

    def _print(self, write: Callable[[], None]) -> None:
        if self.editor:
            self.editor.print_above(write)
        else:
            write()


def run(arguments: argparse.Namespace) -> int:
    """Publish each line of stdin and print incoming messages; return 1 if a line was not delivered."""
    topic = choose_topic(arguments)
    chat = Chat(as_json=arguments.json, has_history=topic.has_history, is_group=topic.is_group)
    with Host(own_options(arguments), chat.on_event) as host, ExitStack() as stack:
        # The events of a cursor need their full names, and a remembered topic may turn out to have a history.
        types = _cursor_types() if chat.history else ["topic.*", "topic.entry", "topic.caught_up"]
        host.call("events.subscribe", types=[*types, "group.*"] if chat.group else types)
        own_id = initialize(host, options_of(arguments))["endpoint_id"]
        params = {"bootstrap": arguments.peer, **topic.params}
        if chat.group:
            chat.group.open(host, own_id, params)
            chat.attend(chat.group.topic_id)
            if not chat.group.wait_until_in():
                return EXIT_UNDELIVERED
            params = {"topic_id": chat.group.topic_id, "access": "private"}
        is_by_name = arguments.private and arguments.data_dir is not None
        if is_by_name:
            params = chat_private.reopening(host, params)
        follow = {"follow": chat.follow} if chat.history else {}
        joined = _join(host, {**params, **follow})
        topic_id = joined["topic_id"]
        if topic.has_key and joined["history"] and not chat.history:  # An earlier run has turned it on.
            chat.show_history()
            joined["follow"] = host.call("topic.join", topic_id=topic_id, follow=chat.follow)["follow"]
        chat.attend(topic_id)
        _warn_of(joined["notes"])
        if joined["mode"] == "signed":
            state = {"name": plain(arguments.name)[:NAME_CHARS]} if arguments.name else {}
            host.call("topic.join", topic_id=topic_id, presence={"state": state})
        ticket = host.call("node.ticket")["ticket"]
        # Only its invitation takes a new key to others, so that is always printed.
        wanted = ("member" if arguments.private else None, arguments.invite)
        invitations = {
            role: host.call("topic.invite", topic_id=topic_id, role=role) for role in wanted if role
        }
        with suppress(KeyboardInterrupt):
            with chat.reading() as lines:
                hint = None if "member" in invitations else _how_to_join(topic, ticket)
                label = None if arguments.group or is_by_name else arguments.topic  # It may be an id.
                chat.introduce(label or joined["name"] or "(no name)", joined, hint, invitations)
                if is_by_name and joined["created"]:
                    chat.note(chat_private.NEW)
                if chat.history:
                    stack.enter_context(
                        chat.history.following(host, joined, own_id, is_group=bool(chat.group))
                    )
                if chat.group:
                    stack.enter_context(chat.group.moderation.following())
                try:
                    chat.send_lines(host, topic_id, arguments.name, lines)
                except UnusableInput as exc:
                    chat.outbox.on_refused(exc)
            chat.outbox.wait()
        chat.outbox.close()
    return EXIT_UNDELIVERED if chat.outbox.has_loss else 0


def _warn_of(notes: list[Json]) -> None:
    for note in notes:
        if note["code"] == "history_limits_kept":
            warn(LIMITS_KEPT)
        elif note["code"] in ("namesake_without_key", "topic_not_remembered"):
            warn(f"warning: {note['message']}")


def _cursor_types() -> list[str]:
    """Return the events of topics without ``topic.message``, which would repeat each entry of the cursor."""
    from kukuri_sidecar.events import EVENTS

    types = (str(event.__struct_config__.tag) for event in EVENTS)
    return [one for one in types if one.startswith("topic.") and one != "topic.message"]


def _as_line(message: Json, *, is_past: bool) -> Json:
    """Return an entry of the cursor as the line of ``--json``: private, history, or like a topic.message."""
    if message["to_person"]:  # A script that passes on lines of the other types must not publish it.
        return {**message, "type": "private"}
    if is_past:
        return {**message, "type": "history"}
    scope = "neighbors" if message["round"] is None and not message["stored"] else "swarm"
    return {**message, "type": "topic.message", "scope": scope, "verified": message["author"] is not None}


def _join(host: Host, params: Json) -> Json:
    """Join the topic. Raises UnusableInput if a name alone may be meant for something private."""
    is_bare_name = params.get("allow_unsigned") and "access" not in params
    # The sidecar compares names, and does not know that --group and --private take the beginning of an id.
    for is_group in (True, False) if is_bare_name else ():
        named = chat_group.private_named(host, params["topic"], is_group=is_group)
        if any(one["topic_id"].startswith(params["topic"].lower()) for one in named):
            raise UnusableInput(PUBLIC_TWIN)
    try:
        return host.call("topic.join", **params)
    except RpcError as exc:
        if is_bare_name and exc.kind == "access_mismatch":
            raise UnusableInput(PUBLIC_TWIN) from None
        raise


def _how_to_join(topic: ChatTopic, ticket: str | None) -> str | None:
    """Return what a friend needs, which in a private topic is more than our ticket."""
    params = topic.params
    if topic.is_group:
        return "a friend needs an invitation, which /invite prints for the owner and admins"
    if "invitation" in params:
        return "a friend needs an invitation, which --invite member prints"
    friend = "a friend who has the name and the password" if "password" in params else "a friend"
    return f"{friend} can join with --peer {ticket}" if ticket else None


def _local_time(time_ms: int) -> str:
    """Format a Unix time as hours and minutes, preceded by the weekday or date unless it is today."""
    time = datetime.fromtimestamp(time_ms / 1000)
    days = (datetime.now().date() - time.date()).days
    return time.strftime("%H:%M" if days == 0 else "%a %H:%M" if abs(days) < 7 else "%Y-%m-%d %H:%M")


def _read(event: Json) -> tuple[str, str]:
    """Return (sender name or "", text) of a chat message. The sender chooses the name, unverified."""
    text = b64decode(event["payload_b64"]).decode(errors="replace")
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        return "", text
    if isinstance(value, dict) and isinstance(value.get("text"), str):
        return str(value.get("name") or ""), value["text"]
    return "", text
