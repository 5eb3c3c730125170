"""The topics that ``doctor`` visits. A visit stores nothing, shows no presence and spends no invitation."""

from __future__ import annotations

import argparse
from dataclasses import dataclass, field

import msgspec
from msgspec.structs import replace

from kukuri_sidecar.assembly.diagnostics.topic_advice import finding
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.host import Host, Json
from kukuri_sidecar.terminal.secret_files import read_invitation_lines, read_password


@dataclass(frozen=True, slots=True)
class Visit:
    """How to join one topic. ``kind`` is ``public``, ``private`` or ``group``."""

    params: Json = field(repr=False)
    kind: str
    is_expired: bool = False

    def join(self, host: Host) -> Json:
        """Join as a visitor, of whose settings the members get no warning."""
        return host.call("topic.join", visitor=True, **self.params)

    def diagnose(self, host: Host, joined: Json) -> Json:
        """Return the topic's name, kind, fingerprint and diagnosis."""
        told = host.call("topic.diagnose", topic_id=joined["topic_id"])
        # A visitor's settings say nothing about those of the app.
        told["findings"] = [one for one in told["findings"] if one["code"] != "messages_rejected"]
        if self.kind == "group" and told["proven"]:  # Without asking to be let in, we can get no further.
            told["findings"] = []
        if self.is_expired:
            told["findings"].insert(0, msgspec.to_builtins(finding("invitation_expired")))
        return {"name": joined["name"], "kind": self.kind, "fingerprint": joined["fingerprint"], **told}


def visits_of(arguments: argparse.Namespace) -> list[Visit]:
    """Read the secret, if any, from its file or the terminal. Raises UnusableInput."""
    if arguments.ask_password or arguments.password_file is not None:
        if len(arguments.topic) != 1:
            raise UnusableInput("a password belongs to one name: give --topic NAME once")
        password = read_password(arguments.password_file)
        params = {"topic": arguments.topic[0], "password": password, "check_secret": arguments.check_secret}
        return [Visit(params, "private")]
    visits = [Visit({"topic": name, "access": "public"}, "public") for name in arguments.topic]
    if arguments.invitation_file is not None:
        lines = read_invitation_lines(arguments.invitation_file, "--invitation-file")
        visits.append(_invited("".join(lines.values())))
    return visits


def _invited(pasted: str) -> Visit:
    # Imported late, because they load libsodium and much of the node.
    from kukuri_sidecar.node.topics.envelopes import Mode
    from kukuri_sidecar.node.topics.invitation import Invitation, decode_invitation, encode_invitation
    from kukuri_sidecar.wire.group_keys import MESSAGE_BYTES

    try:
        given = decode_invitation(pasted)
    except DecodeError as exc:
        raise UnusableInput(f"--invitation-file: {exc.reason}") from None
    if isinstance(given, Invitation):
        # A member who leaves must not take us for somebody who keeps its messages.
        bare = replace(given, history=None, forever_bytes=0, state_bytes=0)
        return Visit({"invitation": encode_invitation(bare)}, "public" if given.keys is None else "private")
    # A group's access key finds its members. The node never gets the seed, with which it would ask to get in.
    bare = Invitation(
        version=1,
        access="keeper",
        topic=given.topic,
        name=given.name,
        mode=Mode.SIGNED,
        max_message_bytes=MESSAGE_BYTES,
        history=None,
        allow_unsigned=False,
        author_per_s=0,
        schemes=given.schemes,
        rendezvous_secret=None,
        members=given.members,
    )
    return Visit({"invitation": encode_invitation(bare)}, "group", 0 < given.expires_ms <= wall_ms())
