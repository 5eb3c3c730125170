"""Migrates an outbound QUIC connection to another address of the same iroh server.

1. We send a PATH_CHALLENGE to each candidate address. This also opens our NAT.
2. A PATH_RESPONSE proves that an address works in both directions.
3. We send a PING to that address. PING is a non-probing frame, so the server switches to the new path.
4. The server validates the path with its own PATH_CHALLENGE, and we send a PATH_RESPONSE.
5. The server's ACK completes the migration.

The server sends no data until it has validated the path, so we repeat our PING and PATH_RESPONSE in case of
loss. We pad these packets, so that the anti-amplification limit lets the server repeat its challenge.

If no ACK arrives in time, we migrate back. The server never returns to the old path by itself.
"""

from __future__ import annotations

import hmac
from collections.abc import Iterable, Sequence
from math import inf

from msgspec import Struct, field

from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.proto.quic.multipath import CHALLENGE_BYTES, MultipathConnection
from kukuri_sidecar.proto.quic.paths import Address, Datagram, DialPaths
from kukuri_sidecar.wire.addr import SocketAddr, is_mapped

# The schedule for probing one address, in seconds after the first probe. iroh uses the same schedule.
PROBES_AT_S = (0.0, 0.033, 0.067, 0.133, 0.267, 0.533, 1.066, 2.131, 4.131)
LISTEN_S = PROBES_AT_S[-1] + 1.0  # Responses are accepted until one second after the last probe.
# We probe at most this many addresses at once: 8 that discovery found, plus 8 that the peer announced.
MAX_PROBED = 16
# During a migration we remember and answer this many PATH_CHALLENGEs. One is not enough: a challenge for hole
# punching could displace the challenge that validates the new path.
MAX_RESPONSES = 4
# During a migration, we resend our PING and PATH_RESPONSE frames at this interval. They bypass congestion
# control but use only 6 KB/s.
REPEAT_S = 0.2
# The migration timeout is ``MOVE_S + MOVE_RTTS * RTT`` seconds. It allows for one lost PATH_CHALLENGE, which
# an iroh server retransmits after 1 s.
MOVE_S, MOVE_RTTS = 1.2, 4
# An address is avoided for this long after a failed migration, as every failure stalls the connection.
AVOID_S = 60.0
PING, PATH_CHALLENGE, PATH_RESPONSE = b"\x01", b"\x1a", b"\x1b"


class _Move(Struct):
    """A path migration that the server has not acknowledged yet."""

    # The address to fall back to if the migration fails; None if we are already falling back.
    back: Address | None
    first_packet: int
    send_at: float
    ends_at: float
    challenges: list[bytes] = field(default_factory=list)


class Migration:
    """Path probing and migration for one connection. The caller must call ``transmit`` at time ``due``."""

    def __init__(self, quic: MultipathConnection, paths: DialPaths, address: Address, key: bytes) -> None:
        """``address`` is the server's current address; ``key`` is the HMAC key for PATH_CHALLENGE data."""
        self.due = inf
        self._quic = quic
        self._paths = paths
        self._address = address
        self._key = key
        # Key: an address to probe. Value: the send times of its remaining probes.
        self._probes: dict[Address, list[float]] = {}
        self._listens_until = -inf
        # True during hole punching: we have asked the peer to probe our addresses.
        self._is_invited = False
        self._move: _Move | None = None
        self._avoided: tuple[Address | None, float] = None, -inf

    def probe(self, addresses: Iterable[Address], now: float) -> None:
        """Schedule PATH_CHALLENGEs to ``addresses``; the connection migrates to the first that answers."""
        for address in addresses:
            if address != self._address and (address in self._probes or len(self._probes) < MAX_PROBED):
                self._probes[address] = [now + after_s for after_s in PROBES_AT_S]
                self._listen(now)
                self.due = now

    def invite(self, own: Sequence[SocketAddr], now: float) -> None:
        """Ask the server to probe our addresses (``own``), so that its NAT lets our packets in."""
        self._quic.reach_out(own)
        self._is_invited = True
        self._listen(now)

    def stop_probing(self) -> None:
        """Cancel pending probes and hole punching requests, and ignore responses to probes already sent."""
        self._quic.reach_out(())
        self._probes.clear()
        self._is_invited = False
        self._listens_until = -inf

    def is_listening(self, now: float) -> bool:
        """Return whether to accept packets from unknown addresses.

        They are accepted during probing, because the server's NAT may use a port that we do not know.
        """
        return now < self._listens_until

    def received(self, address: Address, now: float) -> None:
        """Handle any PATH_CHALLENGE and PATH_RESPONSE frames that have just arrived from ``address``."""
        quic = self._quic
        response, quic.path_response = quic.path_response, None
        if address == self._address:
            if (move := self._move) and (challenges := quic.take_challenges()):
                move.challenges = (move.challenges + challenges)[-MAX_RESPONSES:]
                move.send_at = self.due = now
            return
        challenges = quic.take_challenges()
        avoided, until = self._avoided
        if not self.is_listening(now) or (address == avoided and now < until):
            return
        if response is not None and hmac.compare_digest(response, self._challenge(address)):
            self._move_to(address, self._address, now)
        elif challenges and self._is_invited and (address in self._probes or len(self._probes) < MAX_PROBED):
            # This path is open, so reply with a PATH_CHALLENGE of our own. One reply per packet rules out
            # amplification. We send no PATH_RESPONSE, so the server retries and we get another chance.
            self._probes[address] = [now, *(at for at in self._probes.get(address, ()) if at > now)]
            self.due = now

    def transmit(self, now: float) -> list[Datagram]:
        """Return the probe and migration datagrams to send now, and store the next deadline in ``due``."""
        out = self._continue_move(now)
        for address, times in list(self._probes.items()):
            if now >= times[0]:
                frame = PATH_CHALLENGE + self._challenge(address)
                out.append((self._quic.untracked_packet(frame, is_padded=False), address))
                times[:] = [at for at in times if at > now]
                if not times:
                    del self._probes[address]
        self.due = min((times[0] for times in self._probes.values()), default=inf)
        if self._move:
            self.due = min(self.due, self._move.send_at, self._move.ends_at)
        return out

    def _listen(self, now: float) -> None:
        self._listens_until = now + patience_s(LISTEN_S, self._quic.rtt_s)

    def _continue_move(self, now: float) -> list[Datagram]:
        if self._move and self._quic.newest_acked >= self._move.first_packet:
            self._move = None
        if self._move and now >= self._move.ends_at:
            back, self._move = self._move.back, None
            if back:
                # Block the failed address for a while, unless it is a relay, which may be our last resort.
                if not is_mapped(self._address[0]):
                    self._avoided = self._address, now + AVOID_S
                self._move_to(back, None, now)
        move = self._move
        if move is None or now < move.send_at:
            return []
        move.send_at = now + patience_s(REPEAT_S, self._quic.rtt_s, 0.5)
        frames = PING + b"".join(PATH_RESPONSE + challenge for challenge in move.challenges)
        return [(self._quic.untracked_packet(frames, is_padded=True), self._address)]

    def _move_to(self, address: Address, back: Address | None, now: float) -> None:
        quic = self._quic
        self.stop_probing()
        self._address = address
        self._paths.select(address)
        quic.path_changed()
        self._move = _Move(back, quic.packets_sent, now, now + MOVE_S + MOVE_RTTS * (quic.rtt_s or 0.0))
        self.due = now

    def _challenge(self, address: Address) -> bytes:
        """Return PATH_CHALLENGE data that is unpredictable and specific to ``address``."""
        return hmac.digest(self._key, f"{address[0]} {address[1]}".encode(), "sha256")[:CHALLENGE_BYTES]
