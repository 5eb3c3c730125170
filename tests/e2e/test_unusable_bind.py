"""A start that fails on its bind address says where that is set, and its way out works."""

import errno
import json
import os
import socket
import subprocess

import pytest

from kits.cases import slow
from kukuri_sidecar.net.bind_error import bind_error
from kukuri_sidecar.node.config.bind_failure import cannot_start
from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT, RpcError, command, named, sidecar

GONE = "192.0.2.1:4433"  # No machine has this address, and binding it sends nothing.
FREE = "127.0.0.1:0"
QUIET = {**LOOPBACK, "net": {"bind_v6": None}, "dns": {"origins": [], "public_fallback": False}}


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.mark.anyio
@pytest.mark.parametrize("fault", ["taken", *slow("gone")])
async def test_a_saved_address_names_its_file_and_can_be_replaced(tmp_path, fault):
    start = {"api_version": 1, "data_dir": named(tmp_path)}
    with socket.socket(type=socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{other.getsockname()[1]}" if fault == "taken" else GONE
        (tmp_path / "config.json").write_text(json.dumps({"net": {"bind_v4": address}}))
        async with sidecar() as host:
            with pytest.raises(RpcError) as caught:
                await host.call("initialize", **start, config=QUIET)
            assert (caught.value.kind, caught.value.details["field"]) == ("invalid_config", "net.bind_v4")
            for words in (f"net.bind_v4: {address}: ", "config.json", "`initialize`", "`persist`"):
                assert words in str(caught.value)
            await host.call("initialize", **start, config=QUIET | {"net": {"bind_v4": FREE, "bind_v6": None}})
            await host.call("config.set", patch={"net": {"bind_v4": FREE}}, persist=True)
        async with sidecar() as host:
            await host.call("initialize", **start, config=QUIET)
            addresses = (await host.call("node.info"))["addresses"]
    assert [one["address"].partition(":")[0] for one in addresses] == ["127.0.0.1"]


@pytest.mark.parametrize(
    ("layer", "place"),
    [
        ("user", "config.json"),
        ("bundle", "--config"),
        ("host", "`initialize` or as --bind"),
        ("env", "KUKURI_SIDECAR_NET__BIND_V6"),
    ],
)
@pytest.mark.parametrize(
    ("code", "remedy"), [(errno.EADDRINUSE, "port 0"), (errno.EADDRNOTAVAIL, "does not have this address")]
)
def test_each_layer_is_named(layer, place, code, remedy):
    origins = {"net.bind_v4": "user", "net.bind_v6": layer}
    error = cannot_start(bind_error(OSError(code, ""), "[2001:db8::1]:5"), origins)
    assert error.details["field"] == "net.bind_v6"
    assert place in error.message
    assert remedy in error.message
    assert ("config.json" in error.message) is (layer == "user")


@pytest.mark.long
@pytest.mark.parametrize("more", [["--meet"], [], ["--topic", "a", "--password-file", "password"]], ids=str)
def test_doctor_names_the_file_although_its_node_is_temporary(tmp_path, more):
    (tmp_path / "password").write_text("a long password")
    (tmp_path / "me").mkdir()
    saved = QUIET | {"net": {"bind_v4": GONE, "bind_v6": None}}
    (tmp_path / "me" / "config.json").write_text(json.dumps(saved))
    line = [*command(), "doctor", "--data-dir", "me", *more]
    env = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
    done = subprocess.run(line, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=DEADLINE_S)
    assert (done.returncode, "saved in config.json" in done.stderr) == (2, True), done
