"""Moves a connection that we dialled to another address of an iroh node.

    PATH_CHALLENGE to each address ------>     opens our NAT and moves nothing
                                   <------     PATH_RESPONSE: this address works both ways
    PING, padded ------------------------>     the server moves
                                   <------     PATH_CHALLENGE
    PATH_RESPONSE, padded --------------->
                                   <------     ACK: the move is complete

From the PING to our PATH_RESPONSE the server sends no data, and it never returns to the old address by
itself. So both are repeated until they are acknowledged, and we move back if that takes too long. The padding
lets the server repeat its challenge: it may send three times the bytes that it has received at a new address.
"""

from __future__ import annotations

import hmac
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from math import inf

from kukuri_sidecar.proto.quic.multipath import CHALLENGE_BYTES, MultipathConnection
from kukuri_sidecar.proto.quic.paths import Address, Datagram, DialPaths
from kukuri_sidecar.wire.addr import SocketAddr, is_mapped

# Send times of the probes to one address, relative to the first; iroh uses the same schedule.
PROBES_AT_S = (0.0, 0.033, 0.067, 0.133, 0.267, 0.533, 1.066, 2.131, 4.131)
LISTEN_S = PROBES_AT_S[-1] + 1.0  # Responses are accepted until one second after the last probe.
MAX_PROBED = 16  # addresses at once: 8 from records and 8 that the server announces
# PATH_RESPONSEs repeated during a migration; several, so late probes cannot displace the real challenge.
MAX_RESPONSES = 4
REPEAT_S = 0.2  # Retransmission interval during a migration; sends at most 6 KB/s outside congestion control.
# A migration times out after MOVE_S plus MOVE_RTTS round trips; iroh repeats a lost challenge within 1 s.
MOVE_S, MOVE_RTTS = 1.2, 4
# An address is avoided for this long after a failed migration, as every failure stalls the connection.
AVOID_S = 60.0
PING, PATH_CHALLENGE, PATH_RESPONSE = b"\x01", b"\x1a", b"\x1b"


@dataclass(slots=True)
class _Move:
    """A move that the server has not acknowledged yet."""

    # The address to return to on failure; None if this migration is itself such a return.
    back: Address | None
    first_packet: int
    send_at: float
    ends_at: float
    challenges: list[bytes] = field(default_factory=list)


class Migration:
    """Probes and moves of one connection. Call ``transmit`` at ``due``."""

    def __init__(self, quic: MultipathConnection, paths: DialPaths, address: Address, key: bytes) -> None:
        """``address`` is the selected one of ``paths``; ``key`` is a secret for the challenges."""
        self.due = inf
        self._quic = quic
        self._paths = paths
        self._address = address
        self._key = key
        # Maps each address to the send times of its remaining probes.
        self._probes: dict[Address, list[float]] = {}
        self._listens_until = -inf
        self._is_invited = False  # the server was asked to probe us
        self._move: _Move | None = None
        self._avoided: tuple[Address | None, float] = None, -inf

    def probe(self, addresses: Iterable[Address], now: float) -> None:
        """Move to the first of the addresses that answers."""
        for address in addresses:
            if address != self._address and (address in self._probes or len(self._probes) < MAX_PROBED):
                self._probes[address] = [now + after_s for after_s in PROBES_AT_S]
                self._listens_until, self.due = now + LISTEN_S, now

    def invite(self, own: Sequence[SocketAddr], now: float) -> None:
        """Ask the server to probe our addresses, which opens its NAT for them."""
        self._quic.reach_out(own)
        self._is_invited = True
        self._listens_until = now + LISTEN_S

    def stop_probing(self) -> None:
        """Send no further probe or address, and ignore the answers to earlier ones."""
        self._quic.reach_out(())
        self._probes.clear()
        self._is_invited = False
        self._listens_until = -inf

    def is_listening(self, now: float) -> bool:
        """Return whether the server may write from any address: its NAT may map another port for us."""
        return now < self._listens_until

    def received(self, address: Address, now: float) -> None:
        """React to the frames that have just arrived from ``address``."""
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
            # Send one probe per challenge received, so that a forged source address gains no amplification.
            # Send no PATH_RESPONSE yet, because the server would then stop probing.
            self._probes[address] = [now, *(at for at in self._probes.get(address, ()) if at > now)]
            self.due = now

    def transmit(self, now: float) -> list[Datagram]:
        """Return the datagrams that are due, and set ``due``."""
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

    def _continue_move(self, now: float) -> list[Datagram]:
        if self._move and self._quic.newest_acked >= self._move.first_packet:
            self._move = None
        if self._move and now >= self._move.ends_at:
            back, self._move = self._move.back, None
            if back:
                # Never avoid a relay address: it may be the only path left.
                if not is_mapped(self._address[0]):
                    self._avoided = self._address, now + AVOID_S
                self._move_to(back, None, now)
        move = self._move
        if move is None or now < move.send_at:
            return []
        move.send_at = now + REPEAT_S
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
