"""Gives a trace to each history file that has none, such as those of released sidecars."""

from __future__ import annotations

import re
from contextlib import suppress

from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.topics.traces import Traces
from kukuri_sidecar.wire.ids import TopicId

_NAME = r"history-([0-9a-f]{64})(\.private)?\.sqlite2?"


def trace_files(profile: Profile, traces: Traces, wall_ms: int) -> None:
    """Add the missing traces, with limits that the files suggest. Blocks: call it in a thread."""
    with suppress(OSError):
        for path in sorted(profile.path.glob("history-*.sqlite*")):
            if match := re.fullmatch(_NAME, path.name):
                topic_id, is_private = TopicId.from_hex(match[1]), bool(match[2])
                trace = traces.of(topic_id)
                if trace is None or trace.history is None or trace.is_private < is_private:
                    from kukuri_sidecar.rooms.history.old_files import limits_to_hold

                    traces.note(topic_id, None, limits_to_hold(path, wall_ms), is_private=is_private)
