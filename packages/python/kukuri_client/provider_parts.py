"""Cuts the peers that a provider has found into answers, and skips bad entries. It never waits."""

from __future__ import annotations

from kukuri_client.errors import RpcError, refusal
from kukuri_client.session import Json

MAX_ITEMS = 64  # what one `provider.respond` takes
MAX_PEER_CHARS = 16_384  # what it takes of each
SINGLE_PARTS = 48  # Yielded peers go at once until then; the rest of the sidecar's 64 parts are full ones.


class Parts:
    """The answer to one question. ``is_yielded`` says that the next peer may take a while."""

    def __init__(self, request_id: int, *, is_yielded: bool) -> None:
        self._id, self._is_yielded = request_id, is_yielded
        self._items: list[str] = []
        self._sent = 0
        self._skipped = 0
        self._first_reason = ""

    def add(self, peer: object) -> bool:
        """Take an entry. Return whether a part is due."""
        if isinstance(peer, str) and 0 < len(peer) <= MAX_PEER_CHARS:
            self._items.append(peer.encode(errors="replace").decode())
        else:
            self._skip(f"{peer!r:.40} is no peer")
        return len(self._items) >= (1 if self._is_yielded and self._sent < SINGLE_PARTS else MAX_ITEMS)

    def params(self, *, done: bool) -> Json | None:
        """Return the params of ``provider.respond``, if there is anything to say."""
        if done and not self._items and not self._sent and self._skipped:
            return {"request_id": self._id, "error": "no entry is a peer"}
        return {"request_id": self._id, "items": self._items, "done": done} if done or self._items else None

    def on_sent(self) -> None:
        """Begin the next part."""
        self._items, self._sent = [], self._sent + 1

    def on_refused(self, error: RpcError) -> None:
        """Skip the entry for which the sidecar has refused the part. Raises any other error."""
        if error.kind != "invalid_peer" or "index" not in error.details:
            raise error
        del self._items[error.details["index"]]
        self._skip(error.details["reason"])

    def complaint(self) -> RpcError | None:
        """Return the one error that tells of all skipped entries."""
        if not self._skipped:
            return None
        reason = self._first_reason
        text = f"skipped {self._skipped} of the entries ({reason}): give tickets or <id>@<IP address>:<port>"
        return refusal(
            "provider.respond", "invalid_peer", text, segment="items", reason=reason, skipped=self._skipped
        )

    def _skip(self, reason: str) -> None:
        self._skipped += 1
        self._first_reason = self._first_reason or reason
