"""Chooses the error of a download from those of its providers."""

from __future__ import annotations

from collections.abc import Mapping

from kukuri_sidecar.errors import (
    BlobCorrupt,
    DialTimeout,
    NoAddresses,
    Refused,
    SidecarError,
    SourceChanged,
    TransferStalled,
    UnknownBlob,
)
from kukuri_sidecar.wire.ids import EndpointId

NOBODY_ONLINE = "nobody who has it is online, or it was deleted: ask again later, or pass `wait`"
REMOVED = "the blob was removed meanwhile"
# The host gets the first of these that occurred.
_TELLING = (BlobCorrupt, SourceChanged, TransferStalled, Refused, UnknownBlob, SidecarError)


def failure_of(
    failures: Mapping[EndpointId, SidecarError], *, is_late: bool, has_topic: bool
) -> SidecarError:
    """Return the error for the host. ``is_late`` if providers were left when the time was over."""
    errors = [error for kind in _TELLING for error in failures.values() if isinstance(error, kind)]
    error: SidecarError
    if not errors:
        error = TransferStalled("no provider has answered in time") if is_late else UnknownBlob(NOBODY_ONLINE)
    elif isinstance(error := errors[0], DialTimeout | NoAddresses) and has_topic:
        error = type(error)(f"{NOBODY_ONLINE} ({error.message})", **error.details)
    elif isinstance(error, UnknownBlob) and not error.message:
        is_absent = has_topic or any(isinstance(one, DialTimeout | NoAddresses) for one in errors)
        hint = "no provider has this blob; for a private one, pass `topic_id`"
        error = UnknownBlob(NOBODY_ONLINE if is_absent else hint)
    error.details["providers"] = {peer.hex(): one.kind for peer, one in failures.items()}
    return error
