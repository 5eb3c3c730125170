"""Times a connection and a message on one kind of path. A ticket takes the place of discovery."""

from __future__ import annotations

import base64
import time

from kukuri_sidecar.terminal.host import RpcError
from kukuri_sidecar.terminal.meet.nodes import Pair, since_ms
from kukuri_sidecar.terminal.meet.rows import Row, duration, failed, passed

PAYLOAD = base64.b64encode(b"hello").decode()
LONGEST_CALL_MS = 50_000  # ``Host`` gives up on a sidecar after a minute.


def dial(pair: Pair, path: str) -> Row:
    """Dial by the ``path`` "direct" or "relay"."""
    id_, cause, host = f"dial.{path}", f"{path}_not_connected", pair.seeker.host
    limit_ms = min(round(1000 * pair.patience_s), LONGEST_CALL_MS)
    ticket, _ = pair.until(lambda: pair.sought.host.call("node.ticket", include=path)["ticket"])
    if not ticket:
        if path == "direct":
            return failed(id_, "the node has no address", "nothing_to_publish")
        return failed(
            id_, f"no relay has let the node in within {duration(round(1000 * pair.patience_s))}", cause
        )
    step = "no connection"
    try:
        began = time.monotonic()
        host.call("peer.connect", peer=ticket, timeout_ms=limit_ms)
        time_ms, step = since_ms(began), "connected, but no message has arrived"
        for _ in range(2):  # The first message also loads the code for messages, so the second is timed.
            began = time.monotonic()
            host.call("peer.send", endpoint_id=pair.sought.id, payload_b64=PAYLOAD, timeout_ms=limit_ms)
        message_ms = since_ms(began)
    except RpcError as exc:
        return failed(id_, f"{step} ({exc.kind})", cause)
    if [one["path"] for one in host.call("peer.list")["peers"]] != [path]:
        return failed(id_, "connected, but the connection has left this path", cause)
    return passed(
        id_, time_ms, f"a message and its receipt took {duration(message_ms)}", message_ms=message_ms
    )
