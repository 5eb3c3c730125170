"""`events.subscribe` accepts a type that no event has, and warns of it."""

from kukuri_sidecar.rpc.event_queue import TYPE_NAMES
from rpc.process import Host

ADVICE = {
    "topic.mesage": "did you mean 'topic.message'?",
    "topic.neighbour_up": "did you mean 'topic.neighbor_up'?",
    "topics.*": "did you mean 'topic.*'?",
    "topic.joined": "did you mean 'topic.",
    "peer": "did you mean 'peer.*'?",
    "log\n": "did you mean 'log'?",
    "": "the types are account.changed, ",
    "xyz*": "the types are account.changed, ",
}


def test_a_mistyped_type_is_named_with_the_nearest_right_one() -> None:
    with Host() as host:
        for wrong, advice in ADVICE.items():
            result = host.result("events.subscribe", types=["log", wrong])
            (warning,) = result["warnings"]
            assert warning.startswith(f"no event type matches {wrong!r}; {advice}")
            assert host.result("events.subscribe", **result)["subscription"] == result["subscription"]
            host.result("events.unsubscribe", subscription=result["subscription"])
        valid = [*TYPE_NAMES.values(), "*", "topic.*", "topic.neighbor_*", "p*"]
        assert host.result("events.subscribe", types=valid)["warnings"] == []


def test_what_cannot_be_a_type_is_refused_with_the_nearest_right_one() -> None:
    with Host() as host:
        error = host.call("events.subscribe", types=["log", "Topic-Message"])["error"]
        assert error["data"]["kind"] == "invalid_params"
        assert (
            error["message"]
            == "types[1]: no event type matches 'Topic-Message'; did you mean 'topic.message'?"
        )
