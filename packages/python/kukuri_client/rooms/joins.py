"""What the joins of one room have asked for, so that a new sidecar can be given the same room."""

from __future__ import annotations

from copy import deepcopy

from kukuri_client.session import Json

MAX_WAYS = 8
MAX_PEERS = 64  # as many as `topic.join` takes
NAMING = ("topic", "derive", "topic_id", "password", "key_hex", "invitation", "greeting")


class Joins:
    """Each spelling of a room, oldest first, and the options of them all."""

    def __init__(self) -> None:
        self._ways: list[Json] = []
        self._options: Json = {}

    def add(self, params: Json, joined: Json) -> None:
        """Take the params of a join that has succeeded, and its result."""
        given = {name: value for name, value in deepcopy(params).items() if value is not None}
        given.pop("ask_anyway", None)  # Repeated, it would send a later request that is to wait.
        given.pop("discard", None)  # Repeated, it would delete later messages.
        given.pop("same_device", None)  # It is about one removal.
        way = {name: given.pop(name) for name in NAMING if name in given}
        peers = dict.fromkeys([*given.get("bootstrap", ()), *self._options.get("bootstrap", ())])
        if "history" in given:
            # Only limits that the host has named are repeated, as any other could lower a stored one.
            named = {**self._options.get("history", {}), **given["history"]}
            limits = joined.get("history") or named
            # `forever` and a limit of age or number end each other, which the result shows as None.
            given["history"] = {
                name: limits[name] for name in named if None not in (named[name], limits.get(name))
            }
        if "state" in given:  # `{}` keeps a limit.
            given["state"] = {**self._options.get("state", {}), **given["state"]}
        self._options.update(given, bootstrap=[*peers][:MAX_PEERS])
        self._options.update(access=joined["access"], presence=joined["presence"])
        if way.keys() & {"password", "key_hex"} or "check_secret" in self._options:
            # A new sidecar may not know that the room exists, and must take what the last one took.
            self._options["check_secret"] = False
        if joined.get("standing") and joined["remembered"]:
            # A link or an exported key that is used again could bring a removed device back.
            self._ways = [{"topic_id": joined["topic_id"]}]
        else:
            self._add_way(way)

    def repeats(self, changes: Json) -> list[Json]:
        """Return the params that repeat the joins: the first brings an invitation's settings, any the key."""
        return [{**way, **self._options, **changes} for way in self._ways]

    def _add_way(self, way: Json) -> None:
        for known in self._ways:
            if "invitation" in way and known.get("invitation") == way["invitation"]:
                known.pop("greeting", None)  # Only the latest one counts.
                known.update({name: way[name] for name in way.keys() & {"greeting"}})
        if way not in self._ways:
            self._ways.append(way)
        if len(self._ways) > MAX_WAYS:
            spare = [one for one in self._ways[1:] if not one.keys() & {"password", "key_hex"}]
            self._ways.remove((spare or self._ways[1:])[0])
