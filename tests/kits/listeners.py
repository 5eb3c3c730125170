"""Waits for the events of a room or a node of the Python client."""

from queue import Queue

from peers.sidecar import DEADLINE_S


def heard(room, name):
    told = Queue()
    room.on(name, told.put)
    return told


def when(room, name, is_wanted):
    told = heard(room, name)
    while not is_wanted(value := told.get(timeout=DEADLINE_S)):
        pass
    return value
