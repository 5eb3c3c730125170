"""The method that says why a topic's members do not meet, or why their data does not pass."""

from __future__ import annotations

from importlib import import_module
from typing import Annotated, Literal

from msgspec import UNSET, Meta, UnsetType

from kukuri_sidecar.common_types import (
    MAX_TIMEOUT_MS,
    MAX_UNSENT_FILES,
    BlobHashHex,
    EndpointIdHex,
    Params,
    Result,
    Role,
    TopicIdText,
)
from kukuri_sidecar.errors import UnknownTopic
from kukuri_sidecar.rooms.groups.service import group_of
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.insight import diagnostic_slots
from kukuri_sidecar.rpc.methods.values import MS_PER_S, read_topic_id
from kukuri_sidecar.rpc.registry import rpc


class TopicDiagnoseParams(Params):
    """Params of `topic.diagnose`."""

    topic_id: TopicIdText
    timeout_ms: Annotated[
        int,
        Meta(
            ge=0,
            le=MAX_TIMEOUT_MS,
            description="After this many milliseconds, the findings are made from what is known by then.",
        ),
    ] = 12_000


class Finding(Result):
    """One reason why members do not meet or data does not pass."""

    code: Annotated[
        str,
        Meta(
            description="Stable name, for programs and translations, such as `alone` or `state_off`; for a "
            "fault of the network, the `advice_id` of `diagnostics.run`. Later versions may add codes."
        ),
    ]
    message: Annotated[str, Meta(description="One English sentence, without ids, names or secrets.")]
    remedy: Annotated[str, Meta(description="What to do, in English.")]
    peers: Annotated[list[EndpointIdHex], Meta(description="The peers that it is about, if any.")]
    files: Annotated[
        list[BlobHashHex] | UnsetType, Meta(description="With `files_unsent`: the newest of those files.")
    ] = UNSET


class DiagnosedNeighbor(Result):
    """A member that is connected to this node."""

    id: EndpointIdHex
    role: Annotated[Role, Meta(description="As in `topic.neighbor_up`.")]
    path: Annotated[Literal["direct", "relay"], Meta(description="How it is connected.")]
    version: Annotated[
        str | None,
        Meta(description="The version that its sidecar claims; null: it has not told."),
    ]


class MemberSearch(Result):
    """What one way of meeting has done since the topic was joined."""

    way: Annotated[
        str, Meta(description="A scheme of `rendezvous`, `pkarr`, or `local` for the local network.")
    ]
    lookups: Annotated[
        int, Meta(description="How often it has looked; 1 for `local`, which keeps listening.")
    ]
    found: Annotated[
        int, Meta(description="How often it has found a possible member, who may have left since.")
    ]
    announced: Annotated[bool, Meta(description="true: it has made this node known to those who search.")]
    resting: Annotated[
        bool, Meta(description="true: the group is quiet, and announces itself only for a silent address.")
    ]


class TopicDiagnoseResult(Result):
    """Result of `topic.diagnose`."""

    findings: Annotated[list[Finding], Meta(description="The likeliest cause first; empty if all is well.")]
    neighbors: Annotated[list[DiagnosedNeighbor], Meta(description="Who is connected.")]
    searches: Annotated[list[MemberSearch], Meta(description="The ways of meeting that are in use.")]
    proven: Annotated[
        int, Meta(description="Number of peers that have proved to know a private topic's secret.")
    ]
    notes: Annotated[
        list[Finding], Meta(description="What is worth knowing but is no fault, such as `no_keeper`.")
    ]


@rpc("topic.diagnose", errors=(UnknownTopic,), waits=True)
async def topic_diagnose(call: Call, params: TopicDiagnoseParams) -> TopicDiagnoseResult:
    """Say why nobody is found in a joined or paused topic, or why its data does not pass.

    In a healthy topic, the call takes about one round trip and contacts no server. If no neighbour answers,
    it dials up to 8 known members and runs the network checks of `diagnostics.run`. A topic that was just
    joined gets 8 s to find somebody. A keeper that is not connected is always dialled, which may take 4 s
    and a lookup of its address.
    """
    import anyio

    node, topic_id = call.server.node, read_topic_id(params.topic_id, "topic_id")
    topic = node.topics.require(topic_id)
    await anyio.to_thread.run_sync(import_module, "kukuri_sidecar.assembly.diagnostics.topic_diagnosis")
    from kukuri_sidecar.assembly.diagnostics.topic_advice import finding
    from kukuri_sidecar.assembly.diagnostics.topic_data import file_findings
    from kukuri_sidecar.assembly.diagnostics.topic_diagnosis import TopicDiagnosis
    from kukuri_sidecar.assembly.diagnostics.topic_meeting import searches_of
    from kukuri_sidecar.node.topics.comparison import Comparison
    from kukuri_sidecar.rooms.replication.part import copies_of, has_unsent

    async with diagnostic_slots:
        membership = group_of(topic)
        guests = membership.unknown_guests if membership else list
        diagnosis = TopicDiagnosis(node, node.insight, topic, lambda: node.groups.standing(topic_id), guests)
        diagnosis.group = membership.group if membership else None
        if membership and (account := node.accounts.current):
            diagnosis.awaited, diagnosis.split_from = account.awaited(topic_id), account.split_from(topic_id)
        deadline = anyio.current_time() + params.timeout_ms / MS_PER_S
        if membership and node.enrolment.keepers:
            troubles = await node.enrolment.applicant.troubles(membership, deadline)
            diagnosis.of_enrolment = [finding(code, [keeper]) for keeper, code in troubles.items()]
        await diagnosis.probe(params.timeout_ms / MS_PER_S)
        files = await node.room_files.unsent(topic, MAX_UNSENT_FILES)
        diagnosis.of_files = list(file_findings(files or ()))
        diagnosis.is_unsent = files is not None or await has_unsent(copies_of(topic))
    if call.server.node.topics.find(topic_id) is not topic:
        raise UnknownTopic("this topic was left during the diagnosis")
    is_unkept = membership and membership.group.is_in and not membership.people.keepers
    notes = [finding("no_keeper")] if is_unkept and node.enrolment.keepers else []
    return TopicDiagnoseResult(
        findings=[
            Finding(
                one.code,
                one.message,
                one.remedy,
                [peer.hex() for peer in one.peers],
                [file.hex() for file in one.files] or UNSET,
            )
            for one in diagnosis.findings()
        ],
        neighbors=[
            DiagnosedNeighbor(
                peer.hex(), topic.role_of(peer), connection.path, topic.part(Comparison).version_of(peer)
            )
            for peer in topic.join.neighbors
            if (connection := node.peers.connection(peer))
        ],
        searches=[
            MemberSearch(one.way, one.lookups, one.found, one.announced, one.is_resting)
            for one in searches_of(node, topic)
        ],
        proven=len(topic.roles),
        notes=[Finding(one.code, one.message, one.remedy, []) for one in notes],
    )
