"""The method that asks keepers about a file, and the `mirror` param of `topic.join`."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta

from kukuri_sidecar.common_types import (
    MAX_PEER_TEXT_CHARS,
    MAX_TIMEOUT_MS,
    EndpointIdHex,
    Params,
    Result,
    TopicIdText,
)
from kukuri_sidecar.errors import OUTSIDE_GROUP, ModeMismatch, UnknownTopic
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.blobs import read_ticket
from kukuri_sidecar.rpc.methods.values import MS_PER_S, literal, read_topic_id
from kukuri_sidecar.rpc.registry import rpc


class MirrorParams(Params):
    """How much of a topic's files this node fetches by itself."""

    max_bytes: Annotated[
        int,
        Meta(
            ge=0,
            le=1 << 50,
            description="The newest files are held up to this size, outside `limits.blob_store_bytes`. What "
            "the application has added or fetched is never evicted. 0 ends the mirror and deletes its files.",
        ),
    ] = 1 << 30


class BlobKeptParams(Params):
    """Params of `blob.kept`."""

    topic_id: TopicIdText
    ticket: Annotated[
        str, Meta(min_length=1, max_length=MAX_PEER_TEXT_CHARS, description="The file's ticket.")
    ]
    timeout_ms: Annotated[
        int,
        Meta(ge=0, le=MAX_TIMEOUT_MS, description="How long to wait until a keeper has it. 0: ask once."),
    ] = 0


class BlobKeptResult(Result):
    """Result of `blob.kept`."""

    state: Annotated[
        Literal["kept", "wanted", "dropped", "unknown", "no_keeper"],
        Meta(
            description="The most favourable answer among the keepers. `kept`: it has the file. `wanted`: it "
            "is fetching it, or waits for a member that has it. `dropped`: it has no room for it. `unknown`: "
            "no message or entry that it knows refers to the file. `no_keeper`: no keeper of files has "
            "answered."
        ),
    ]
    keeper: Annotated[EndpointIdHex | None, Meta(description="The keeper that gave this answer.")]


@rpc("blob.kept", errors=(UnknownTopic, ModeMismatch, *OUTSIDE_GROUP), waits=True)
async def blob_kept(call: Call, params: BlobKeptParams) -> BlobKeptResult:
    """Ask a topic's keepers whether they hold a file, so that it can be fetched while no member is online.

    A keeper automatically fetches each file whose ticket appears in a stored message or in the shared state.
    """
    from kukuri_sidecar.wire.room_files import name_of

    lock, _, blob_hash, is_collection = read_ticket(params.ticket)
    node, name = call.server.node, name_of(blob_hash, is_collection=is_collection)
    topic = node.topics.require(read_topic_id(params.topic_id, "topic_id"))
    if topic.access.name == "keeper":
        raise ModeMismatch("a keeper does not know which file is which: join with a member's invitation")
    found = await node.room_files.rooms.kept(
        topic, name, params.timeout_ms / MS_PER_S, only_blind=lock is not None
    )
    for state, status in (
        ("kept", "HELD"),
        ("wanted", "WANTED"),
        ("dropped", "DROPPED"),
        ("unknown", "UNKNOWN"),
    ):
        for peer, said in found.items():
            if said.name == status:
                return BlobKeptResult(literal(state), peer.hex())
    return BlobKeptResult("no_keeper", None)
