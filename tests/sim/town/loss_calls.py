"""Which methods of the schema the lives of loss call.

A new method joins by itself if ``PLAIN`` has all its required parameters. Otherwise a test fails until a step
of ``loss_lives`` makes the call, or ``LEFT_OUT`` has a reason.
"""

import json
from functools import cache

from peers.launcher import ROOT

# The values of required parameters. ``loss_lives`` draws those that are None.
PLAIN = {
    **dict.fromkeys(("topic_id", "endpoint_id", "peer", "message_id", "ticket", "hash", "invitation_id")),
    "key": "logo",
    "name": "ping",
    "label": "ping",
    "mark": "read",
    "emoji": "👍",
    "payload_b64": "e30=",
    "role": "admin",
    "read_only": True,
    "admins_only": True,
    "hours": 87_600,
    "patch": {},
}

_OF_THE_PROCESS = "is about the process or its pipes, which the town does not have"
_ANSWERS = "answers or ends something that stores nothing"
LEFT_OUT = {
    **dict.fromkeys(("initialize", "shutdown"), "the town starts and stops each node by the code behind it"),
    **dict.fromkeys(("ping", "rpc.discover", "log.get"), _OF_THE_PROCESS),
    **dict.fromkeys(("events.subscribe", "events.grant", "events.unsubscribe"), _OF_THE_PROCESS),
    **dict.fromkeys(("topic.respond", "topic.unfollow", "provider.respond", "stream.close"), _ANSWERS),
    **dict.fromkeys(("provider.register", "provider.unregister"), "only finds addresses"),
    **dict.fromkeys(("stream.listen", "stream.forward"), "passes bytes on, and stores none"),
    "diagnostics.run": "probes servers that these lives do not have",
    "blob.discard": "a draft is no accepted file",
}

BY_STEPS = set()


def makes(*methods):
    """Mark a step that makes these calls, and tells the judge what they have accepted or destroyed."""
    BY_STEPS.update(methods)
    return lambda step: step


@cache
def schema():
    """Return the parameters of each method, and whether each is required."""
    methods = json.loads((ROOT / "rpc-schema/openrpc.json").read_text("utf-8"))["methods"]
    return {one["name"]: {p["name"]: p.get("required", False) for p in one["params"]} for one in methods}


def plain_calls(methods):
    """Return the parameters to pass to each method that needs no step of its own."""
    calls = {
        method: [name for name, is_required in params.items() if is_required or name == "topic_id"]
        for method, params in methods.items()
        if method not in BY_STEPS and method not in LEFT_OUT
    }
    return {method: names for method, names in calls.items() if PLAIN.keys() >= set(names)}


def undrawn(methods):
    """Return the methods that no life calls, and that have no reason."""
    return sorted(methods.keys() - BY_STEPS - LEFT_OUT.keys() - plain_calls(methods).keys())
