"""An option that only the client reads is refused if it has the wrong type, before any sidecar starts."""

import os
from types import SimpleNamespace

import anyio
import pytest
from kukuri_client import Kukuri, Sidecar, TestNetwork, aio

from kits.named_rows import table
from peers.sidecar import ROOT, command

# Without the client's refusal, a sidecar must still not go public.
ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar"), "KUKURI_TEST_GUARD": "1"}


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


def assert_both_refuse(words, given):
    async def open_async():
        async with aio.Kukuri.open("options-test", **given):
            pass

    with pytest.raises(TypeError, match=words):
        Kukuri.open("options-test", **given).close()
    with pytest.raises(TypeError, match=words):
        anyio.run(open_async)


def test_a_network_that_is_none_is_refused_with_its_remedy(options):
    for wrong in (False, "", {}, "test", TestNetwork, options["network"].config, SimpleNamespace(config="")):
        assert_both_refuse(r"network takes .*TestNetwork\(\)", options | {"network": wrong})


@table(
    ("name", "value"),
    {
        "arguments that are no texts": ("args", [7]),
        "a command that is a number": ("command", 0),
        "a command with a gap": ("command", [None]),
        "a file as the configuration": ("config", "relay.json"),
        "a list as the configuration": ("config", []),
        "a flag as the folder": ("data_dir", False),
        "a list as the environment": ("env", ["A=1"]),
        "a text as a flag": ("ephemeral", "false"),
        "a text as the pause": ("first_pause_s", "1"),
        "a flag as the pause": ("first_pause_s", True),
        "a negative pause": ("first_pause_s", -1),
        "no pause": ("first_pause_s", None),
        "a name as the log": ("log", "kukuri"),
        "a text as a listener": ("on_down", "restart"),
    },
)
def test_an_option_of_the_wrong_type_is_refused(options, name, value):
    assert_both_refuse(f"^{name} takes ", options | {name: value})


def test_the_other_ways_to_start_a_sidecar_check_their_options_too():
    for client in (Sidecar, aio.Sidecar):
        with pytest.raises(TypeError, match="log takes"):
            client(command(), env=ENV, log="kukuri")
        with pytest.raises(TypeError, match="on_down takes"):
            client.keep(print, command(), env=ENV, on_down="restart")
    with pytest.raises(TypeError, match="env takes"):
        TestNetwork(command(), env=["A=1"])
    with pytest.raises(TypeError, match="data_dir takes"):
        Kukuri.restore("missing", "options-test", data_dir=False, command=command(), env=ENV)
    with pytest.raises(TypeError, match="data_dir takes"):
        anyio.run(lambda: aio.Kukuri.restore("missing", data_dir=False, command=command(), env=ENV))
