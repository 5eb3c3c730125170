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

NODE = Path(__file__).parents[2] / "packages/node"
ONLY_IN_JAVASCRIPT = {"blob", "url"}  # A Blob and its URL are for pages.
LIST = """
import { Account } from "./account.mjs";
import { Room } from "./room.mjs";
import { optionsOf } from "./room_options.mjs";
import { State } from "./state.mjs";
const methods = ({ prototype }) => Object.entries(Object.getOwnPropertyDescriptors(prototype))
  .flatMap(([name, { value }]) => (value && name !== "constructor" ? [name] : []));
const options = ["join", "create", "remembered"].map((call) => [call, optionsOf(call)]);
const classes = { Account: methods(Account), Room: methods(Room), State: methods(State) };
console.log(JSON.stringify({ ...classes, ...Object.fromEntries(options) }));
"""


def snake(names):
    return {re.sub("([A-Z])", r"_\1", name).lower() for name in names}


@pytest.fixture(scope="module")
def javascript():
    listed = subprocess.check_output(["node", "--input-type=module", "-e", LIST], cwd=NODE)
    return {what: snake(names) for what, names in json.loads(listed).items()}


@pytest.mark.parametrize(
    ("name", "interface"), [("Account", "Account"), ("Room", "Room"), ("State", "SharedState")]
)
def test_every_client_has_every_method(javascript, name, interface):
    declarations = (NODE / "rooms.d.cts").read_text(encoding="utf-8")
    body = re.search(rf"^export interface {interface}<.*?^}}", declarations, re.MULTILINE | re.DOTALL)[0]
    assert snake(re.findall(r"^  (\w+)[(<]", body, re.MULTILINE)) == javascript[name]
    for client in (kukuri_client, aio):
        methods = inspect.getmembers(getattr(client, name), inspect.isfunction)
        assert {one for one, _ in methods if one[0] != "_"} == javascript[name] - ONLY_IN_JAVASCRIPT


@pytest.mark.parametrize("call", ["join", "create", "remembered"])
def test_every_client_has_every_option(javascript, call):
    assert set(getattr(options, f"{call.title()}Options").__annotations__) == javascript[call]
