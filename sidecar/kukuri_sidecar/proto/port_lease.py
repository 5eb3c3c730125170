"""Creates, renews and deletes one UDP port mapping on a router, using PCP or the older NAT-PMP.

Call ``begin`` first. Then call ``receive`` for each datagram from the router, and ``on_deadline`` when
``now >= deadline()``. Each method returns datagrams to send, or raises ``LeaseEnded`` if the mapping is gone.
"""

from __future__ import annotations

from math import inf

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire import nat_pmp, pcp
from kukuri_sidecar.wire.addr import SocketAddr

# Each value is the timeout of one attempt to reach the router. We give up much sooner than the two minutes of
# RFC 6886 section 3.1, because home routers answer within 10 ms.
TRIES_S = (0.25, 0.5, 1.0)
LEAST_PAUSE_S = 4.0  # Minimum interval between two renewals of a port mapping (RFC 6887 section 11.2.1).
# We detect a router restart by comparing its reported uptime with our mapping's age. This tolerance allows
# for rounding and network delay (RFC 6886 section 3.6).
EPOCH_SLACK_S = 2.0
ANY = SocketAddr("0.0.0.0", 0)  # noqa: S104 - lets the router choose the external address and port


class LeaseEnded(Exception):
    """The router refused the mapping or did not answer. Callers of ``PortLease`` must catch this."""


class PortLease:
    """A UDP port mapping on the router, maintained with PCP or NAT-PMP.

    ``external`` is the mapped public address, or None while no mapping exists. Times are monotonic seconds.
    """

    def __init__(self, own_host: str, port: int, lease_s: int, rng: Rng) -> None:
        """``own_host`` is the IPv4 address from which we send to the router."""
        self.external: SocketAddr | None = None
        self._own_host = own_host
        self._port = port
        self._lease_s = lease_s
        self._nonce = rng.getrandbits(8 * pcp.NONCE_BYTES).to_bytes(pcp.NONCE_BYTES, "big")
        self._is_pcp = True
        # The router's public IP address, or None until known. NAT-PMP needs a separate request to get it.
        self._host: str | None = None
        self._tries = 0
        self._due = inf
        self._granted_at = self._ends_at = self._restored_at = -inf

    def deadline(self) -> float:
        """Return when ``on_deadline`` must run."""
        return self._due

    def begin(self, now: float) -> list[bytes]:
        """Return the datagrams that ask the router to create the port mapping."""
        self._tries = 0
        return self._ask(now)

    def end(self) -> list[bytes]:
        """Return the datagrams that ask the router to delete the port mapping, if there is one."""
        if self.external is None:
            return []
        self.external = None
        if self._is_pcp:
            return [pcp.encode_request(self._own_host, self._port, self._nonce, 0, ANY)]
        return [nat_pmp.encode_request(self._port, 0, 0)]

    def on_deadline(self, now: float) -> list[bytes]:
        """Return the datagrams that renew the mapping or repeat an unanswered request.

        If all attempts go unanswered, we try again later, provided that we hold a mapping with enough time
        left. Otherwise this raises LeaseEnded.
        """
        if self._tries < len(TRIES_S):
            return self._ask(now)
        if now + LEAST_PAUSE_S >= self._ends_at:
            self.external = None
            raise LeaseEnded("silent")
        self._tries = 0
        # Try again before the mapping expires, because the router may only be restarting.
        self._due = now + max(LEAST_PAUSE_S, (self._ends_at - now) / 2)
        return []

    def receive(self, data: bytes, now: float) -> list[bytes]:
        """Process a datagram from the router and return the datagrams to send.

        Invalid datagrams are ignored. Raises LeaseEnded if the router refuses the mapping.
        """
        # A NAT-PMP answer means that the router lacks PCP, so fall back (RFC 6887 appendix A).
        if self._is_pcp and data[:1] == bytes([nat_pmp.VERSION]):
            self._is_pcp = False
            return self.begin(now)
        try:
            if self._is_pcp:
                self._take_pcp(pcp.decode_response(data), now)
            else:
                self._take_nat_pmp(nat_pmp.decode_response(data), now)
        except DecodeError:
            pass
        return []

    def announced(self, data: bytes, now: float) -> None:
        """Process a router's multicast announcement; renew early if the router has lost our mapping.

        The announcement says how long ago the router reset its mapping table. A mapping granted before that
        reset no longer exists.
        """
        epoch_s = (pcp if data[:1] == bytes([pcp.VERSION]) else nat_pmp).announced_epoch_s(data)
        if epoch_s is None or epoch_s > now - self._granted_at + EPOCH_SLACK_S or self._tries:
            return
        # Schedule a renewal to restore the lost mapping. If ``_restored_at`` is in the future, a renewal is
        # already scheduled for that time.
        if now >= self._restored_at:
            self._restored_at = max(now, self._restored_at + LEAST_PAUSE_S)
        self._due = min(self._due, self._restored_at)

    def _ask(self, now: float) -> list[bytes]:
        self._due = now + TRIES_S[self._tries]
        self._tries += 1
        wanted = self.external or SocketAddr(ANY.host, self._port)
        if self._is_pcp:
            return [pcp.encode_request(self._own_host, self._port, self._nonce, self._lease_s, wanted)]
        return [nat_pmp.ADDRESS_REQUEST, nat_pmp.encode_request(self._port, self._lease_s, wanted.port)]

    def _take_pcp(self, mapping: pcp.PcpMapping, now: float) -> None:
        if mapping.nonce != self._nonce or mapping.internal_port != self._port:
            return
        if mapping.result or mapping.external is None:
            self._refuse(mapping.result)
        else:
            self._take(mapping.external, mapping.lifetime_s, now)

    def _take_nat_pmp(self, answer: nat_pmp.Response, now: float) -> None:
        match answer:
            case nat_pmp.Refusal():
                self._refuse(answer.result)
            case nat_pmp.ExternalAddress():
                self._host = answer.host
            case nat_pmp.NatPmpMapping() if answer.internal_port == self._port and self._host:
                self._take(SocketAddr(self._host, answer.external_port), answer.lifetime_s, now)

    def _take(self, external: SocketAddr, lifetime_s: int, now: float) -> None:
        if not (lifetime_s and external.port):
            self._refuse(0)
        self.external = external
        self._granted_at, self._ends_at = now, now + lifetime_s
        self._tries = 0
        self._due = now + max(LEAST_PAUSE_S, min(lifetime_s, self._lease_s) / 2)

    def _refuse(self, result: int) -> None:
        self.external = None
        raise LeaseEnded(f"refused: {result}")
