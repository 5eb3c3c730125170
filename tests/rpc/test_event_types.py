"""`events.subscribe` refuses a type that no event has."""

from kukuri_sidecar.rpc.event_queue import TYPE_NAMES
from rpc.process import Host

ADVICE = {
    "topic.mesage": "did you mean 'topic.message'?",
    "Topic-Message": "did you mean 'topic.message'?",
    "topic.neighbour_up": "did you mean 'topic.neighbor_up'?",
    "topics.*": "did you mean 'topic.*'?",
    "peer": "did you mean 'peer.*'?",
    "log\n": "did you mean 'log'?",
    "": "the types are diagnostics.result, ",
    "xyz*": "the types are diagnostics.result, ",
}


def test_a_mistyped_type_is_named_with_the_nearest_right_one() -> None:
    with Host() as host:
        for wrong, advice in ADVICE.items():
            host.request("events.subscribe", types=["log", wrong])
            error = host.read()["error"]
            assert error["data"]["kind"] == "invalid_params"
            assert error["message"].startswith(f"types[1]: no event type matches {wrong!r}; {advice}")
        valid = [*TYPE_NAMES.values(), "*", "topic.*", "topic.neighbor_*", "p*"]
        assert host.result("events.subscribe", types=valid) == {"subscription": 1}
