"""Decides which of the peer's addresses one connection uses, from the handshake through later migrations.

Only a client chooses its path (RFC 9000 section 9). A server follows the client, which aioquic handles.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from math import inf
from typing import cast

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.quic.migration import PATH_CHALLENGE, PING, Migration
from kukuri_sidecar.proto.quic.multipath import CHALLENGE_BYTES, MultipathConnection
from kukuri_sidecar.proto.quic.paths import MAX_TRIALS, Address, Datagram, DialPaths
from kukuri_sidecar.wire.addr import SocketAddr, is_mapped

# A server answers this frame on the same path, but does not move there (RFC 9000 section 9.1).
KNOCK = PATH_CHALLENGE + bytes(CHALLENGE_BYTES)


class PathManager:
    """Path selection and migration for one connection. ``dial`` is None if we are the server."""

    __slots__ = ("_nat_pings", "_quic", "answered_at", "dial", "migration", "responder")

    def __init__(self, quic: MultipathConnection, dial: DialPaths | None) -> None:
        self._quic = quic
        self.dial = dial
        # Migrates an outbound connection to another address of an iroh peer. None until first needed.
        self.migration: Migration | None = None
        self.responder: Address | None = None  # The first address that answered the current handshake.
        self.answered_at = inf
        self._nat_pings: list[Address] = []  # Client addresses that we still have to ping for hole punching.

    @property
    def address(self) -> Address:
        """The peer's current address, or the first candidate address if the dial has not chosen one yet."""
        if self.dial is None:
            return cast("Address", self._quic.get_peer_address())
        return self.dial.selected or (self.dial.candidates or self.dial.tried)[0]

    def accepts(self, address: Address, now: float) -> bool:
        """Return whether this connection currently accepts datagrams from ``address``."""
        if self.dial is None or self.dial.accepts(address):
            return True
        return self.migration is not None and self.migration.is_listening(now)

    def handshake_received(self, address: Address, now: float) -> None:
        """Record the handshake's progress after datagrams from ``address`` have been processed.

        The first address to answer becomes ``responder``. The address that completes the handshake becomes
        the connection's path.
        """
        quic, dial = self._quic, self.dial
        if dial is None:
            return
        if self.responder is None and quic.is_answered:
            self.responder, self.answered_at = address, now
        if dial.selected is None and quic.is_handshake_complete:
            dial.selected = address
        if self.responder is None and quic.close_event is not None:
            self.responder = address

    def stalls_at(self, timeout_s: float) -> float:
        """Return when to give up on an address that answered but has not finished the handshake.

        Returns infinity if there is no other address to try.
        """
        if self.dial is None or len(self.dial.candidates) < 2:
            return inf
        return self.answered_at + timeout_s

    def drop_responder(self) -> bool:
        """Stop dialling the address whose handshake failed; return whether to retry with other addresses."""
        if self.dial is None:
            return False
        self.dial.selected = None
        return self.responder is not None and self.dial.drop(self.responder)

    def follow(self, address: Address, now: float) -> None:
        """Handle a packet from another ``address`` of the peer. A direct path has to pass a padded trial."""
        if self.dial is None or not self.dial.is_sought(address):
            return
        if self._needs_no_trial(address):
            self._move(self.dial, address)
        else:
            self.dial.answered(address, now)

    def take_proven(self) -> None:
        """Migrate to the address whose trial has arrived."""
        address, self._quic.full.proven = self._quic.full.proven, None
        if self.dial is not None and address and self.dial.is_sought(address):
            self._move(self.dial, address)

    def _needs_no_trial(self, address: Address) -> bool:
        """A relay has no MTU, unless the line that drops our large packets drops those of TCP too."""
        return is_mapped(address[0]) and not self._quic.full.is_narrow

    def _move(self, dial: DialPaths, address: Address) -> None:
        dial.select(address)
        self._quic.path_changed()
        self._quic.send_trial()  # Its ACK shows at once what the old path has lost.

    def try_out(self, addresses: Iterable[Address], *, is_mutual: bool) -> None:
        """Schedule a ping to each of ``addresses``, to find another path to the peer.

        If we are the QUIC server, we cannot migrate. We then ping only to open our NAT during hole punching
        (``is_mutual``).
        """
        if self.dial is not None:
            self.dial.try_out(addresses, is_open=is_mutual)
        elif is_mutual:
            self._nat_pings = [one for one in dict.fromkeys(addresses) if one != self.address][:MAX_TRIALS]

    def trials(self, now: float) -> list[Datagram]:
        """Return the pings that are due."""
        quic, dial = self._quic, self.dial
        datagrams = [(self._padded(None, now), self.address)] if quic.full.wants_trial else []
        pings, self._nat_pings = dial.take_pings() if dial else self._nat_pings, []
        for address in pings:
            if dial and address in dial.padded and not self._needs_no_trial(address):
                datagrams.append((self._padded(address, now), address))
            else:
                frames = KNOCK if dial and not self._needs_no_trial(address) else PING
                if dial and frames == PING:
                    # A busy direct path overtakes a ping through the relay, and then carries its ACK.
                    quic.full.tried(quic.packets_sent, address, now, quic.recent_rtt_s)
                datagrams.append((quic.untracked_packet(frames, is_padded=False), address))
        return datagrams

    def _padded(self, address: Address | None, now: float) -> bytes:
        quic = self._quic
        quic.full.tried(quic.packets_sent, address, now, quic.recent_rtt_s)
        return quic.untracked_packet(PING, is_padded=True)

    def probe(self, addresses: Iterable[Address], own: Sequence[SocketAddr], rng: Rng, now: float) -> bool:
        """Probe the peer's ``addresses``, and ask the peer to probe our ``own`` addresses.

        This works only if we dialled the peer and the peer runs iroh. Otherwise the call returns False.
        """
        if self.dial is None or not self._quic.is_iroh:
            return False
        if self.migration is None:
            key = rng.getrandbits(128).to_bytes(16, "big")
            self.migration = Migration(self._quic, self.dial, self.address, key)
        self.migration.probe(addresses, now)
        if own:
            self.migration.invite(own, now)
        return True
