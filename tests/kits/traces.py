"""Finds what an object still holds of a peer, without a list of its tables, so that new tables count too."""

from collections import deque
from functools import cache


def holders(root, peer):
    """Return the attributes that hold ``peer`` or a key that begins with it, as "Class.attribute"."""
    found, visited, todo = set(), set(), deque([(root, "")])
    while todo:
        value, name = todo.popleft()  # Breadth first, so that a shared table is named by its owner.
        if isinstance(value, bytes):
            if value.startswith(peer):
                found.add(name)
        elif not isinstance(value, (int, float, str)) and id(value) not in visited:
            visited.add(id(value))
            if isinstance(value, (dict, list, tuple, set, deque)):
                todo += [(item, name) for item in value]
            if isinstance(value, dict):
                todo += [(item, name) for item in value.values()]
            kind = type(value)
            if kind.__module__.startswith("kukuri_sidecar.proto"):
                fields = (*_slots(kind), *getattr(value, "__dict__", ()))
                todo += [(getattr(value, field), f"{kind.__name__}.{field}") for field in fields]
    return found


@cache
def _slots(kind):
    return [name for base in kind.__mro__ for name in getattr(base, "__slots__", ())]
