"""Sends a private message, and says what its sender should know."""

from __future__ import annotations

from kukuri_sidecar.errors import InvalidParams, MessageTooLarge
from kukuri_sidecar.node.topics.publisher import Published
from kukuri_sidecar.node.topics.turns import Turn
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.private_files import private_names_in
from kukuri_sidecar.wire.private_message import MAX_ADDED_BYTES
from kukuri_sidecar.wire.room_files import tickets_in

HAS_FILE = (
    "the message names a file, which is not private: other members learn its hash when it is fetched, and "
    "can then fetch it too. Use `sharePrivate` (`share_private` in Python, `for_person` of `blob.add`)"
)
REFUSAL = (
    f"{HAS_FILE}. If all members may have the file, send a new message with `sharedFiles` (`shared_files`)"
)


def send_private(
    groups: Groups, topic_id: TopicId, person: bytes, payload: bytes, *, path: str, shared_files: bool = False
) -> tuple[Published | Turn, list[str]]:
    """Return the outcome and warnings. Raises UnknownMember, InvalidParams, and as ``Topics.publish``."""
    membership = groups.of(topic_id)
    # With room for all boxes, what fits today still fits when somebody links more devices.
    limit = membership.topic.max_payload_bytes - MAX_ADDED_BYTES
    if len(payload) > limit:
        text = f"payload of {len(payload)} bytes, at most {limit} allowed in a private message: split it"
        raise MessageTooLarge(text, limit=limit, size=len(payload))
    warnings = [HAS_FILE] if tickets_in(payload).keys() - private_names_in(payload) else []
    if warnings and not shared_files:
        raise InvalidParams(f"{path}: {REFUSAL}", path=path, reason=REFUSAL)
    outcome = groups.topics.publish(
        *(topic_id, payload),
        neighbors_only=False,
        queue=True,
        queue_ttl_s=None,
        confirm=False,
        wait=True,
        to_person=person,
    )
    return outcome, warnings
