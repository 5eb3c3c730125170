"""Makes the ruling that turns requests down, within what a group's log may spend on those."""

from __future__ import annotations

from collections.abc import Sequence

from kukuri_sidecar.errors import LimitReached, LocalProtocolError
from kukuri_sidecar.proto.group.log import ENTRY_BYTES, Log
from kukuri_sidecar.proto.group.rulings import Rulings
from kukuri_sidecar.wire.group_keys import MAX_DECLINE_BYTES
from kukuri_sidecar.wire.group_log import MAX_PARENTS, Record, Share, encode_record
from kukuri_sidecar.wire.rulings import MAX_DECLINED, Decline, as_share


def decline_of(log: Log, rulings: Rulings, devices: Sequence[bytes]) -> tuple[bytes, Decline] | None:
    """Return the subject and the ruling, or None if all are declined already. Raises LimitReached."""
    fresh = [one for one in dict.fromkeys(devices) if not rulings.is_declined(one)]
    if len(fresh) > MAX_DECLINED:
        raise LocalProtocolError(f"one record declines at most {MAX_DECLINED} devices")
    if not fresh:
        return None
    subject, ruling = fresh[0], Decline(tuple(fresh[1:]))
    # Only the writer checks this: logs would fall apart if each refused what the other has taken.
    if log.decline_bytes + _charge(log, as_share(subject, ruling)) > MAX_DECLINE_BYTES:
        text = "the group has declined as many as it can: replace the invitation, which clears the list"
        raise LimitReached(text, limit="group_declines", max=MAX_DECLINE_BYTES, retry_at_ms=None)
    return subject, ruling


def _charge(log: Log, body: Share) -> int:
    """Return what an admin's record with this body would take."""
    record = Record(tuple(log.heads)[:MAX_PARENTS], bytes(32), bytes(32), body, bytes(64))
    return len(encode_record(record)) + ENTRY_BYTES
