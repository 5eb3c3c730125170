"""The one pace that look-ups, publishing and rosters keep at each pkarr relay."""

from __future__ import annotations

from anyio.lowlevel import RunVar

from kukuri_sidecar.proto.buckets import BucketPerKey, TokenBucket

# pkarr-relay grants an IP address this rate for GET and PUT together, after a burst of 10. We leave two of
# those unused, because requests that wait for a connection arrive together with later ones.
REQUESTS_PER_S = 2.0
REQUESTS_BURST = 8.0
MAX_PACED_RELAYS = 64  # Ours: more than a configuration can name.

_PACES = RunVar[BucketPerKey]("pkarr paces")


def pace_of(url: str) -> TokenBucket:
    """Return the relay's bucket, which the whole process shares and which outlasts a new configuration."""
    if (paces := _PACES.get(None)) is None:
        _PACES.set(paces := BucketPerKey(REQUESTS_PER_S, REQUESTS_BURST, MAX_PACED_RELAYS))
    return paces.of(url.rstrip("/"))
