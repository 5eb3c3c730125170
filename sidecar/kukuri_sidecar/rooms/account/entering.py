"""Turns a new secret, a typed one or a link into the join of the home."""

from __future__ import annotations

import os
from base64 import b64encode
from typing import Literal, NamedTuple

from msgspec.structs import replace

from kukuri_sidecar.errors import DecodeError, InvalidParams
from kukuri_sidecar.node.topics import invitation
from kukuri_sidecar.node.topics.inviting import accept, group_request
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.group.account.core import first_ledger, found
from kukuri_sidecar.proto.group.account.home import paper_key
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.wire.account import encode_label, encode_ledger
from kukuri_sidecar.wire.account_secret import SECRET_BYTES, decode_secret, encode_secret
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import encode_record
from kukuri_sidecar.wire.ticket import parse_peer

HOME_BYTES = 16 << 20  # Ours: the home's entries are held in memory, and a stolen device can add to them.


class Entrance(NamedTuple):
    """How to join the home. With the secret, we write its first records ourselves."""

    how: Literal["create", "link", "secret"]
    request: JoinRequest
    records: list[bytes]
    secret: bytes

    def __repr__(self) -> str:
        return f"Entrance({self.how})"

    def refuse_shared_key(self, groups: Groups) -> None:
        """Raise DeviceKeyShared if a restored key is known to be removed, or have a link's request marked."""
        if groups.shared_key:
            joined = [one.group for one in groups.open.values()]
            groups.shared_key.check_account(groups.context.secret, self.request.topic_id, joined)
        if self.how == "link" and isinstance(self.request.keys, GroupKeys):
            self.request.keys.refuses_shared_key = True

    async def join(self, groups: Groups, *, private_messages: bool, name: str) -> None:
        """Join the home, whose entry in the profile has the ledger from the start."""
        request, ledger = self.request, first_ledger(self.how, groups.open, private_messages=private_messages)
        if self.secret:
            own_id, now_ms = bytes(groups.peers.own_id), groups.context.wall_ms()
            ledger.labels[own_id] = encode_label(
                paper_key(self.secret), request.topic_id, own_id, now_ms, name
            )
        notes = b64encode(encode_ledger(ledger)).decode()
        invited = request.invited and replace(request.invited, account=notes)
        groups.founded[request.topic_id] = self.records
        try:
            await groups.topics.join(replace(request, invited=invited, state_bytes=HOME_BYTES))
        finally:
            del groups.founded[request.topic_id]


def new(groups: Groups) -> tuple[str, Entrance]:
    """Return the text of a new secret, and the way into its home."""
    secret = os.urandom(SECRET_BYTES)
    return encode_secret(secret), _by_secret(groups, "create", secret, ())


def read(groups: Groups, text: str, bootstrap: tuple[PeerHint, ...]) -> Entrance:
    """Read a link or a secret. Raises InvalidParams."""
    if not invitation.has_invitation(text):
        config = groups.context.config
        bootstrap += tuple(map(parse_peer, (*config.keepers, *config.former_keepers)))
        return _by_secret(groups, "secret", read_secret(text, "secret"), bootstrap)
    try:
        request = accept(invitation.decode_account_link(text), groups.context.config)
    except DecodeError as exc:
        raise refusal("secret", exc.reason) from None
    return Entrance("link", replace(request, bootstrap=request.bootstrap + bootstrap), [], b"")


def read_secret(text: str, path: str) -> bytes:
    """Read a recovery secret. Raises InvalidParams."""
    try:
        return decode_secret(text)
    except DecodeError as exc:
        raise refusal(path, exc.reason) from None


def refusal(path: str, reason: str) -> InvalidParams:
    """Return the error for a text that does not fit."""
    return InvalidParams(f"{path}: {reason}", path=path, reason=reason)


def _by_secret(
    groups: Groups, how: Literal["create", "secret"], secret: bytes, bootstrap: tuple[PeerHint, ...]
) -> Entrance:
    context = groups.context
    home = found(secret, context.secret, context.rng, context.wall_ms, is_new=how == "create")
    records = [encode_record(entry.record) for entry in home.log.entries]
    request = replace(group_request(home.keys, None, None, (), context.config), bootstrap=bootstrap)
    return Entrance(how, request, records, secret)
