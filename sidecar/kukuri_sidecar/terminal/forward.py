"""The ``forward`` command, which gives the service of a friend's ``expose`` a local address."""

from __future__ import annotations

import argparse
from contextlib import suppress
from queue import Empty, SimpleQueue

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.topics.invitation import GroupInvitation, decode_invitation, encode_invitation
from kukuri_sidecar.terminal.chat_group import ChatGroup
from kukuri_sidecar.terminal.chat_people import NAME_CHARS
from kukuri_sidecar.terminal.decoding import UnusableInput, checked_text
from kukuri_sidecar.terminal.expose import NAME
from kukuri_sidecar.terminal.host import Host, Json
from kukuri_sidecar.terminal.local_service import read_port
from kukuri_sidecar.terminal.screen import plain, print_json, warn
from kukuri_sidecar.terminal.secret_files import read_invitation_lines
from kukuri_sidecar.terminal.session import initialize, options_of, own_options

EXIT_NOT_LET_IN = 1
ALIVE_S = 1.0
_NO_SERVICE = "the service does not run: ask your friend to start it"
# Key: ``reason`` in a ``stream.failed`` event. Value: what it means here.
_REASONS = {
    "not_listening": _NO_SERVICE,
    "no_service": _NO_SERVICE,
    "unreachable": "your friend cannot be reached: `expose` must still be running",
}


def _warn_of(lines: list[tuple[str, str]]) -> None:
    for head, text in lines:
        warn(head + text)


def run(arguments: argparse.Namespace) -> int:
    """Print the local address, and serve it until Ctrl-C; return 1 if nobody lets us in."""
    invitation = _read_invitation(arguments)
    port = 0 if arguments.port in (None, "0") else read_port(checked_text(arguments.port, "--port"))
    params = {"peer": invitation.hints[0].endpoint_id.hex(), "alpn": NAME, "port": port}  # its maker
    events: SimpleQueue[Json] = SimpleQueue()
    with Host(own_options(arguments), events.put) as host:
        host.call("events.subscribe", types=["stream.failed"])
        own_id = initialize(host, options_of(arguments))["endpoint_id"]
        # A port that is taken must not cost the invitation its only use.
        host.call("stream.close", stream=host.call("stream.forward", **params)["stream"])
        group = ChatGroup(_warn_of, lambda _: None)
        entry = {"invitation": encode_invitation(invitation), "same_device": arguments.same_device}
        group.open(host, own_id, {**entry, "bootstrap": arguments.peer})
        if not group.wait_until_in():
            return EXIT_NOT_LET_IN
        state = {"name": plain(arguments.name)[:NAME_CHARS]} if arguments.name else {}
        host.call("topic.join", topic_id=group.topic_id, access="private", presence={"state": state})
        port = host.call("stream.forward", topic_id=group.topic_id, **params)["port"]
        if arguments.json:
            print_json({"type": "forward", "host": "127.0.0.1", "port": port})
        else:
            warn("Your friend's service is at this address, which every program on this computer can use:")
            print(f"127.0.0.1:{port}", flush=True)  # noqa: T201 - the result of the command
            again = "" if arguments.data_dir else " Without --data-dir, the next run needs a new invitation."
            warn(f"If it is a website, open http://127.0.0.1:{port}/. Ctrl-C closes it.{again}")
        while True:
            host.call("group.wait", topic_id=group.topic_id, timeout_ms=0)  # It fails once we are removed.
            with suppress(Empty):
                event = events.get(timeout=ALIVE_S)
                if arguments.json:
                    print_json(event)
                elif event["type"] == "stream.failed":
                    warn(f"a connection has failed: {_REASONS.get(event['reason'], event['message'])}")


def _read_invitation(arguments: argparse.Namespace) -> GroupInvitation:
    """Raise UnusableInput for any other invitation, which joining would use up."""
    if (arguments.pasted is None) == (arguments.invitation_file is None):
        raise UnusableInput("give either INVITATION, as `expose` has printed it, or --invitation-file")
    if arguments.pasted is None:
        text = "".join(read_invitation_lines(arguments.invitation_file, "--invitation-file").values())
    else:
        text = checked_text(arguments.pasted, "the invitation")
    try:
        invitation = decode_invitation(text)
    except DecodeError as exc:
        raise UnusableInput(f"the invitation: {exc.reason}") from None
    if not (
        isinstance(invitation, GroupInvitation)
        and invitation.role == "member"
        and invitation.members
        and (invitation.name or "").startswith(f"{NAME} ")
    ):
        raise UnusableInput("this invitation is not from `expose`: give it to `chat`, or to its app")
    return invitation
