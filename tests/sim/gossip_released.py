"""The gossip core of a release, as a member of a ``GossipSim``."""

from enum import Enum
from random import Random

from msgspec import Struct

from kits.gossip_script import digest
from sim.town.system import OURS, released_program


class ReleasedCore:
    """Takes our inputs and returns our effects, although the release has classes of its own for both."""

    def __init__(self, commit, me, seed, config):
        self._program = program = released_program(commit)
        core = program.module("proto.gossip.state").GossipCore
        self._core = core(me, Random(seed), digest, _translated(config, program))

    def __getattr__(self, name):
        method = getattr(self._core, name)
        return lambda *arguments: _translated(method(*_translated(arguments, self._program)), OURS)


def _translated(value, program):
    kind = type(value)
    if kind in (list, tuple):
        return kind(_translated(one, program) for one in value)
    if not isinstance(value, Enum | Struct | tuple):
        return value
    twin = getattr(program.module(kind.__module__.partition(".")[2]), kind.__name__)
    if isinstance(value, Enum):
        return twin[value.name]
    names = value._fields if isinstance(value, tuple) else value.__struct_fields__
    return twin(**{name: _translated(getattr(value, name), program) for name in names})
