"""Finds what keeps a topic's data from passing, from what the node knows already."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import anyio
from msgspec.structs import replace

from kukuri_sidecar import __version__
from kukuri_sidecar.assembly.diagnostics.topic_advice import Finding, finding
from kukuri_sidecar.assembly.insight.insight import NodeView
from kukuri_sidecar.errors import NoAddresses
from kukuri_sidecar.node.topics.comparison import VERSION, Comparison
from kukuri_sidecar.node.topics.mismatches import OLDEST_VERSION, dotted
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.rooms.groups.service import group_of
from kukuri_sidecar.rooms.replication.local_copy import LocalCopy
from kukuri_sidecar.rooms.replication.part import copies_of
from kukuri_sidecar.rooms.signals.limits import MAX_LISTENERS
from kukuri_sidecar.wire.ids import EndpointId

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.room_files.handover import UnsentFile

REJECTED_S = 60.0  # A rejected message is a finding for this long.
# Ours: longer than the pause after a page at the lowest upload cap, and more than a stray answer.
NOT_SAVED_S, NOT_SAVED_ANSWERS = 60.0, 5
FRESH_S = 10.0  # After an older answer, the neighbour may have recovered.
_NOUNS = {"history": "history", "state": "shared state"}

_STUCK = {  # state: (cause, remedy)
    "alone": (
        "nobody who may hold them is connected",
        "Keep the app running until a member or keeper is online.",
    ),
    "no_room": (
        "the connected members and keepers have no room for them",
        "Ask a member to open them or to raise `limits.spare_bytes`, or give the keeper more space.",
    ),
    "unopened": (
        "the connected members take no copies by themselves",
        "Ask a member to open them, or run a keeper.",
    ),
    "stalled": (
        "the connected members and keepers have failed to download them",
        "Keep the app running, as it tries again. If this stays, diagnose the room on a member's device.",
    ),
}


def data_findings(node: NodeView, topic: Topic) -> Iterator[Finding]:
    """Yield what stays wrong by itself, and then what only takes time."""
    copies, neighbors = copies_of(topic), list(topic.join.neighbors)
    for copy in copies:
        if trouble := copy.store.database.trouble:
            remedy = trouble.value[0].upper() + trouble.value[1:]
            yield finding("storage_failing", what=_NOUNS[copy.SETTING], remedy=remedy)
    for peer in neighbors:
        for one in topic.part(Comparison).of(peer):
            yield Finding(one.code, one.message, one.remedy, (peer,))
    for copy in copies:
        if copy.SETTING == "state" and (synced := copy.catch_up.synced) and synced.older:
            yield finding("state_full")
    if topic.traffic.rejected and anyio.current_time() < topic.traffic.rejected[2] + REJECTED_S:
        yield finding("messages_rejected", [topic.traffic.rejected[0]], reason=topic.traffic.rejected[1])
    membership = group_of(topic)
    if membership and membership.group.needs_update:
        yield finding("update_needed")
    if (
        membership
        and membership.group.standing in ("active", "waiting")
        and (ahead := membership.peers_ahead())
    ):
        yield finding("log_incomplete", ahead)
    for copy in copies if neighbors else ():
        what, partners = _NOUNS[copy.SETTING], copy.exchange.partners.items()
        if copy.catch_up.synced is None:
            yield finding("syncing", [peer for peer, one in partners if one.is_fetching], what=what)
        elif failed := [peer for peer, one in partners if one.result and not one.result.complete]:
            yield finding("sync_stalled", failed, what=what)
    slow = [peer for peer in neighbors if (link := node.peers.links.get(peer)) and link.held.size]
    if topic.queue and not neighbors:
        yield finding("unsent", count=len(topic.queue))
    elif topic.queue or slow:
        yield finding("sending", slow)
    else:
        for copy in copies:
            if peers := _not_saving(node, copy):
                yield finding("not_saved", peers, what=_NOUNS[copy.SETTING])


def without_profile(node: NodeView, topic: Topic) -> list[EndpointId]:
    """Return the neighbours whose copies do not count, unless one whose copy does has a history or state."""
    if any(copy.exchange.holders() for copy in copies_of(topic)):
        return []
    return [peer for peer in topic.join.neighbors if not node.peers.is_holder(peer)]


def signal_findings(node: NodeView, topic: Topic) -> Iterator[Finding]:
    """Yield why listeners miss the signals of the last minute."""
    if (part := node.signals.find(topic)) is None:
        return
    if part.sender.is_crowded:
        yield finding("too_many_listeners", count=part.sender.listeners, most=MAX_LISTENERS)
    for peer, error in part.sender.failures().items():
        is_unknown = isinstance(error, NoAddresses)
        yield finding("listeners_without_address" if is_unknown else "listeners_unreachable", [peer])


def file_findings(files: Sequence[UnsentFile]) -> Iterator[Finding]:
    """Yield a finding for each reason for which files are stuck."""
    for state, (cause, remedy) in _STUCK.items():
        if hashes := tuple(one.hash for one in files if one.state == state):
            yield replace(finding("files_unsent", cause=cause, remedy=remedy), files=hashes)


def is_overdue(copy: LocalCopy, since: float) -> bool:
    """Return whether the neighbours have long lacked a write, and one has not answered ``since``."""
    lacks, now = copy.unsent.lacks().values(), anyio.current_time()
    is_long = all(now >= one.first_at + NOT_SAVED_S for one in lacks)
    return is_long and any(one.last_at < since or one.answers < NOT_SAVED_ANSWERS for one in lacks)


def _not_saving(node: NodeView, copy: LocalCopy) -> list[EndpointId]:
    """Return the neighbours if each keeps answering without a write, and is not busy fetching from us."""
    lacks, now = copy.unsent.lacks(), anyio.current_time()
    copies = (*node.history.open.values(), *node.shared_states.open.values())
    for peer, lack in lacks.items():
        if lack.last_at < max(lack.first_at + NOT_SAVED_S, now - FRESH_S) or lack.answers < NOT_SAVED_ANSWERS:
            return []
        # It fetches one topic at a time, so this one may wait for its turn.
        elsewhere = (one.exchange.partners.get(peer) for one in copies if one.topic is not copy.topic)
        if any(one and now < one.wanted_at + NOT_SAVED_S for one in elsewhere):
            return []
    return list(lacks)


def version_findings(topic: Topic) -> Iterator[Finding]:
    """Yield the neighbours whose version is supported, and differs in more than the last number."""
    if (membership := group_of(topic)) and topic.access.expiry and (older := membership.versions.older()):
        yield finding("not_erasing", older)
    for peer, shown in topic.part(Comparison).theirs.items():
        if shown.version >= OLDEST_VERSION and shown.version[:2] != VERSION[:2]:
            yield finding("version_differs", [peer], theirs=dotted(shown.version), ours=__version__)
