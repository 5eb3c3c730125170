"""JavaScript, its declarations and both Python clients have the same methods and options."""

import inspect
import json
import re
import subprocess
from pathlib import Path

import kukuri_client
import pytest
from kukuri_client import aio
from kukuri_client.rooms import options
from kukuri_client.rooms.checks import Schema
from kukuri_client.rooms.room import EVENTS

NODE = Path(__file__).parents[2] / "packages/node"
# A Blob and its URL are for pages, and Python queues no writes.
ONLY_IN_JAVASCRIPT = {"blob", "url", "wait_until"}
HOOKS = {"stopped", "restarted"}  # The platform calls these, and no app.
ONLY_IN_HOSTS = {"provide"}
OPEN_ONLY_IN_JAVASCRIPT = {"binary", "on_protocol_error"}  # Python has `command`, and its log.
OPEN_IN_PYTHON = {"on_log": "log", "first_pause_ms": "first_pause_s"}
LIST = """
import { Account } from "./account.mjs";
import { Kukuri } from "./client.mjs";
import { OPEN_OPTIONS } from "./kukuri.cjs";
import { Room } from "./room.mjs";
import { optionsOf } from "./room_options.mjs";
import { State } from "./state.mjs";
import { config } from "./testing/nodes.mjs";
import { command, env } from "./testing/real_sidecar.mjs";
const methods = ({ prototype }) => Object.entries(Object.getOwnPropertyDescriptors(prototype))
  .flatMap(([name, { value }]) => (value && name !== "constructor" ? [name] : []));
const options = ["join", "create", "remembered"].map((call) => [call, optionsOf(call)]);
const classes = { Account: methods(Account), Room: methods(Room), State: methods(State) };
const node = await Kukuri.open({ app: "test", ephemeral: true, config, command, env });
await node.close();
const own = Object.keys(node).filter((name) => typeof node[name] === "function");
const kukuri = { node: [...methods(node.constructor), ...own], open: OPEN_OPTIONS };
console.log(JSON.stringify({ ...classes, ...kukuri, ...Object.fromEntries(options) }));
"""


def snake(names):
    return {re.sub("([A-Z])", r"_\1", name).lower() for name in names}


def declared(file, interface):
    """Return the text of an interface."""
    declarations = (NODE / file).read_text(encoding="utf-8")
    return re.search(rf"^export interface {interface}\b.*?^}}", declarations, re.MULTILINE | re.DOTALL)[0]


def declared_methods(file, interface):
    body = declared(file, interface)
    picked = re.findall(r'"(\w+)"', "".join(re.findall(r"Pick<KeptSidecar, .*?>", body)))
    return snake([*re.findall(r"^  (\w+)[(<]", body, re.MULTILINE), *picked])


def declared_fields(interface):
    return set(re.findall(r"^  (\w+)\??:", declared("rooms.d.cts", interface), re.MULTILINE))


@pytest.fixture(scope="module")
def javascript():
    listed = subprocess.check_output(["node", "--input-type=module", "-e", LIST], cwd=NODE)
    return {what: snake(names) for what, names in json.loads(listed).items()}


@pytest.mark.parametrize(
    ("name", "interface"), [("Account", "Account"), ("Room", "Room"), ("State", "SharedState")]
)
def test_every_client_has_every_method(javascript, name, interface):
    assert declared_methods("rooms.d.cts", interface) == javascript[name]
    for client in (kukuri_client, aio):
        methods = inspect.getmembers(getattr(client, name), inspect.isfunction)
        assert {one for one, _ in methods if one[0] != "_"} == javascript[name] - ONLY_IN_JAVASCRIPT


@pytest.mark.parametrize("call", ["join", "create", "remembered"])
def test_every_client_has_every_option(javascript, call):
    assert set(getattr(options, f"{call.title()}Options").__annotations__) == javascript[call]


def test_python_has_every_event_of_a_room():
    assert snake(declared_fields("RoomEvents")) == {*EVENTS, "end"}


@pytest.mark.parametrize(
    ("interface", "python"),
    [("RoomSignal", kukuri_client.Signal), ("Signalled", kukuri_client.Signalled), ("RoomSchema", Schema)],
)
def test_python_has_every_field(interface, python):
    assert declared_fields(interface) == set(python.__annotations__)


def test_hosts_and_pages_declare_every_method_of_the_node(javascript):
    shared, methods = declared_methods("rooms.d.cts", "Rooms"), javascript["node"] - HOOKS
    assert shared | declared_methods("client.d.cts", "Kukuri") == methods
    assert shared | declared_methods("page.d.mts", "Kukuri") == methods - ONLY_IN_HOSTS


@pytest.mark.parametrize("client", [kukuri_client, aio])
def test_python_has_every_method_of_the_node(javascript, client):
    routines = {name for name, _ in inspect.getmembers(client.Kukuri, inspect.isroutine) if name[0] != "_"}
    # `call` is a property for the sake of its types, and `async with` alone closes an async node.
    others = {"call", "close"} if client is aio else {"call"}
    assert hasattr(client.Kukuri, "call")
    assert routines | others == javascript["node"] - HOOKS | {"open", "restore"}


def test_every_option_of_open_is_declared(javascript):
    bodies = "".join(declared("client.d.cts", f"{name}Options") for name in ("Open", "Keep", "Spawn"))
    assert snake(re.findall(r"^  (\w+)\??:", bodies, re.MULTILINE)) == javascript["open"]


@pytest.mark.parametrize("client", [kukuri_client, aio])
def test_python_has_every_option_of_open(javascript, client):
    expected = {OPEN_IN_PYTHON.get(name, name) for name in javascript["open"] - OPEN_ONLY_IN_JAVASCRIPT}
    assert set(inspect.signature(client.Kukuri.open).parameters) == expected
