"""Write tokens (BEP 5 "Announce Peer"), which prove that the sender of a put or announce owns its address.

A token is bound to an IP address and a target and is valid for 5 to 10 minutes. No state is kept per token:
it is a MAC of address, target and time.
"""

from __future__ import annotations

import hashlib
import hmac

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire.ids import Target

TOKEN_BYTES = 8
ROTATE_S = 300.0  # BEP 5: secrets change every five minutes, tokens up to ten minutes old are accepted


class Tokens:
    """Issues and verifies the write tokens (BEP 5) that a node must present to put or announce."""

    __slots__ = ("_secret",)

    def __init__(self, rng: Rng) -> None:
        self._secret = rng.getrandbits(256).to_bytes(32, "big")

    def make(self, host: str, target: Target, now: float) -> bytes:
        """Return a token that lets ``host`` put or announce under ``target`` for at least five minutes."""
        return self._token(host, target, int(now // ROTATE_S))

    def is_valid(self, token: bytes, host: str, target: Target, now: float) -> bool:
        """Return whether we issued ``token`` for this host and target in this or the last 5-minute period."""
        period = int(now // ROTATE_S)
        return any(
            hmac.compare_digest(token, self._token(host, target, made)) for made in (period, period - 1)
        )

    def _token(self, host: str, target: Target, period: int) -> bytes:
        message = b"%d %b %b" % (period, target, host.encode())
        return hashlib.blake2s(message, key=self._secret, digest_size=TOKEN_BYTES).digest()
