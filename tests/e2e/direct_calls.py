"""Builds `peer.send` calls and reads `peer.message` events."""

import base64
from typing import Any

from peers.sidecar import Json, Sidecar


def to(receiver: Any, payload: bytes = b"hello", **more: Any) -> Json:
    """Return the params of `peer.send`."""
    return {"endpoint_id": receiver.endpoint_id, "payload_b64": base64.b64encode(payload).decode(), **more}


def inbox(host: Sidecar) -> list[tuple[str, bytes]]:
    """Return the id and payload of each direct message that the host has read."""
    messages = [event for event in host.events if event["type"] == "peer.message"]
    return [(event["message_id"], base64.b64decode(event["payload_b64"])) for event in messages]
