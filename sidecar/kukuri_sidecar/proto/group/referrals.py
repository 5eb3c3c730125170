"""Carries claims to the admins, as a stranger in doubt may only ever meet a keeper or an ordinary member."""

from __future__ import annotations

from collections import deque

from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import ENTRY_BYTES
from kukuri_sidecar.proto.group.strangers import MAX_UNCOUNTED_BYTES
from kukuri_sidecar.wire.group_log import Knock, Piece, Request


class Referrals:
    """The claims that travel on one connection, a record in each frame."""

    def __init__(self) -> None:
        self.told: set[bytes] = set()  # The admissions of the claims that the peer has been sent.
        self._outgoing: deque[Knock] = deque()
        self._incoming: list[bytes] = []

    def has_next(self, group: Group, peer: bytes) -> bool:
        """Return whether ``take_next`` has a frame for the peer."""
        if not group.claims or (grant := group.roster.active.get(peer)) is None:
            return False
        claims = group.open_claims()
        self.told.intersection_update(one.admission for one in claims.values())
        is_admin = group.roster.office_of(grant.person) is not None
        for device, claim in claims.items():
            # A claim never goes in a circle, or one that was refused would outlive every restart.
            is_due = (
                is_admin and group.keys.is_keeper if claim.is_referred else is_admin or grant.kind == "keeper"
            )
            is_provable = all(name in group.log.by_id for name in claim.exits)
            if is_due and is_provable and claim.admission not in self.told and not self._outgoing:
                self.told.add(claim.admission)
                # A piece travels in a Knock whose request is unsigned, and so admits nobody.
                request, count = Request(bytes(32), device, b"", b""), len(claim.contents)
                self._outgoing += (
                    Knock(request, Piece(at, count, one)) for at, one in enumerate(claim.contents)
                )
        return bool(self._outgoing)

    def take_next(self) -> Knock:
        """Return the frame that ``has_next`` has found."""
        return self._outgoing.popleft()

    def receive(self, piece: Piece) -> list[bytes]:
        """Return the records of a claim with its last piece, and otherwise none."""
        contents, self._incoming = [*(self._incoming if piece.index else ()), piece.content], []
        size_bytes = sum(map(len, contents)) + ENTRY_BYTES * len(contents)
        if len(contents) != piece.index + 1 or size_bytes > MAX_UNCOUNTED_BYTES:
            return []
        if len(contents) == piece.count:
            return contents
        self._incoming = contents
        return []
