"""All targets by name, and a function to replay inputs without atheris."""

from __future__ import annotations

from collections.abc import Callable

from fuzz.accounts import HomeMachine
from fuzz.compiled import COMPILED
from fuzz.contents import CONTENTS
from fuzz.groups import GROUP_MACHINES, GROUP_PARSERS
from fuzz.knocks import KNOCKS
from fuzz.local_input import LOCAL_INPUT
from fuzz.machines import MACHINES
from fuzz.parsers import PARSERS, Target
from fuzz.quic import QUIC
from fuzz.servers import SERVERS
from fuzz.streams import stream_head

_STATELESS = (
    PARSERS | COMPILED | GROUP_PARSERS | CONTENTS | LOCAL_INPUT | KNOCKS | {"stream_head": stream_head}
)
TARGETS: dict[str, Callable[[], Target]] = {
    **{name: lambda target=target: target for name, target in _STATELESS.items()},  # type: ignore[misc]
    **MACHINES,
    **QUIC,
    **SERVERS,
    **GROUP_MACHINES,
    "account_home": HomeMachine,
}
INPUTS_PER_LIFE = dict.fromkeys((*MACHINES, *QUIC, *SERVERS, *GROUP_MACHINES, "account_home"), 32)
"""A state machine keeps its state for this many inputs, because creating one costs more than an input."""


def replay(name: str, inputs: list[bytes]) -> None:
    """Pass the inputs to a new target."""
    target = TARGETS[name]()
    for data in inputs:
        target(data)
