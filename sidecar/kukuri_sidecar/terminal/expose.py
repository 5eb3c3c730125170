"""The ``expose`` command, which lets invited friends reach a service on this computer."""

from __future__ import annotations

import argparse
from contextlib import suppress
from datetime import datetime
from queue import Empty, SimpleQueue

from kukuri_sidecar.terminal import local_service
from kukuri_sidecar.terminal.chat_group import groups_named
from kukuri_sidecar.terminal.chat_people import NAME_CHARS, SHORT
from kukuri_sidecar.terminal.decoding import UnusableInput, checked_text
from kukuri_sidecar.terminal.host import Host, Json
from kukuri_sidecar.terminal.screen import print_json, warn
from kukuri_sidecar.terminal.send import wait_for_relay
from kukuri_sidecar.terminal.session import initialize, options_of, own_options

NAME = "expose"  # of the protocol; the group's name also has the port
LOOK_S = 0.25
MAX_USES = 10_000  # what `topic.invite` takes
VITE = (
    "port {port} has a Vite server with an old kukuri plugin, which would hand friends your sidecar and its "
    "keys: upgrade kukuri-sidecar in that project, or expose a build, as with `vite preview`"
)
# Key: ``change`` in a ``topic.member`` event. Value: the words for it.
_CHANGES = {"joined": "has connected", "left": "has left", "timed_out": "is cut off"}


class Service:
    """Keeps track of what answers at the port, as a Vite server may start there at any time."""

    def __init__(self, host: str | None, port: int) -> None:
        self.host, self.port = host, port
        self._finder = local_service.Finder(host, port)
        self.kind: local_service.Kind = "none"
        self._address: local_service.Address | None = None

    def look(self, *, is_due: bool = False) -> None:
        """Update ``kind``; with ``is_due``, ask any service again. Raises UnusableInput for old plugins."""
        if self.kind == "other" and not is_due:
            return  # A service such as sshd logs each look, and locks out whoever looks often.
        finder = self._finder
        is_due |= finder.is_busy  # Another server may have taken over while we waited.
        if self.kind == "other":
            finder.close()  # Only a web server is sure to hang up.
        before, self._address = self._address, finder.find()
        if self._address is None or (finder.is_full and self._address != before):
            self.kind, self._address = "none", None
        elif finder.is_busy and self._address == before and self.kind != "other":
            return
        # Vite takes up a new plugin without a pause that we would notice.
        elif self._address != before or self.kind == "vite" or is_due:
            kind = local_service.kind_at(self._address)
            if kind == "vite_without_key":
                raise UnusableInput(VITE.format(port=self.port))
            if kind == "other" and finder.find() is None:  # It has ended as we asked.
                self.kind, self._address = "none", None
            elif kind != "other" or self._address != before:  # A web server may be busy for a moment.
                self.kind = kind


def run(arguments: argparse.Namespace) -> int:
    """Print an invitation, and pass the streams of its guests to the port until Ctrl-C."""
    service = Service(*local_service.read_place(checked_text(arguments.port, "the port")))
    if not 1 <= arguments.uses <= MAX_USES:
        raise UnusableInput(f"--uses: give a number from 1 to {MAX_USES}")
    service.look()
    events: SimpleQueue[Json] = SimpleQueue()
    with Host(own_options(arguments), events.put) as host:
        host.call("events.subscribe", types=["topic.member", "stream.failed"])
        initialize(host, options_of(arguments))
        topic_id = _own_group(host, f"{NAME} {service.port}")
        host.call("topic.join", topic_id=topic_id, access="private", presence={"state": {}})
        wait_for_relay(host)
        service.look()
        listener = _follow(host, topic_id, service, None)
        _invite(host, topic_id, service.port, arguments)
        was_up = True
        while True:
            if (is_up := service.kind != "none") != was_up:
                warn(
                    f"port {service.port} answers now"
                    if is_up
                    else f"warning: nothing listens at port {service.port} yet; start the service"
                )
            was_up, is_due = is_up, False
            with suppress(Empty):
                event = events.get(timeout=LOOK_S)
                is_due = event.get("reason") == "no_service" or event.get("change") == "joined"
                if event.get("topic_id") in (None, topic_id):
                    _show(event, as_json=arguments.json)
            host.call("ping")
            service.look(is_due=is_due)
            listener = _follow(host, topic_id, service, listener)


def _own_group(host: Host, name: str) -> str:
    """Return the group of an earlier run, or a new one. That of a friend's ``expose`` has the same name."""
    for one in groups_named(host, name):
        members = host.call("group.members", topic_id=one["topic_id"])
        if (members["role"], members["standing"]) == ("owner", "active"):
            warn(f"friends from earlier runs get in too: {len(members['people']) - 1}")
            warn("so does whoever has an unused invitation of an earlier run, until it expires")
            return str(one["topic_id"])
    return str(host.call("group.create", name=name)["topic_id"])


def _follow(host: Host, topic_id: str, service: Service, listener: int | None) -> int | None:
    """Listen only while the service runs, so that no stream reaches the next one before we have looked."""
    if service.kind != "none":
        if listener is None:
            place = {"host": service.host, "port": service.port}
            return int(host.call("stream.listen", topic_id=topic_id, alpn=NAME, **place)["stream"])
    # Closing would cut off the last answers of a service that has ended.
    elif listener is not None and not any(one["connections"] for one in host.call("stream.list")["streams"]):
        host.call("stream.close", stream=listener)
        return None
    return listener


def _invite(host: Host, topic_id: str, port: int, arguments: argparse.Namespace) -> None:
    made = host.call("topic.invite", topic_id=topic_id, uses=arguments.uses)
    if arguments.json:
        print_json({"type": "invitation", "topic_id": topic_id, "port": port, **made})
    else:
        until = datetime.fromtimestamp(made["expires_at_ms"] / 1000)
        who = "one friend" if arguments.uses == 1 else f"{arguments.uses} friends"
        warn(f"This invitation lets {who} reach port {port}, if it is used before {until:%Y-%m-%d %H:%M}:")
        print(made["invitation"], flush=True)  # noqa: T201 - the result of the command
        verb = "pauses" if arguments.data_dir else "ends"
        warn(f"They run: kukuri-sidecar forward INVITATION. Ctrl-C {verb} the access.")
    if arguments.data_dir:
        warn(
            f"Friends and unused invitations stay valid whenever you expose port {port} with this "
            "--data-dir. To shut them all out, use another --data-dir, or none."
        )
    warn("warning: the service sees every friend as localhost, and may trust them as it trusts you")


def _show(event: Json, *, as_json: bool) -> None:
    if as_json:
        print_json(event)
    elif event["type"] == "stream.failed":
        warn(f"a connection of {event['endpoint_id'][:SHORT]} has failed: {event['message']}")
    elif event.get("change") in _CHANGES:
        # The id comes first, so that no name can pass for another's id.
        name = event["state"].get("name")
        label = f" ({name[:NAME_CHARS]})" if name and isinstance(name, str) else ""
        warn(f"{event['endpoint_id'][:SHORT]}{label} {_CHANGES[event['change']]}")
