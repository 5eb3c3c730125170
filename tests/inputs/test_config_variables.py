"""Environment variables as shells, cmd.exe, PowerShell and env files set them."""

import msgspec
import pytest

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import value_of
from kukuri_sidecar.node.config.sources import ENV_PREFIX, from_environment, merge, variable_of
from peers.sidecar import RpcError, sidecar

A, B = "[::1]:9", "127.0.0.1:9"
LISTS = (f"{A}, {B},\r", f"{A};{B}", f"{A} {B}", f'"{A},{B}"', f'"{A}","{B}"', f'\'["{A}", "{B}"]\' ')
# Each row holds a field, the value that it must get, and the texts that stand for this value.
READ = [
    (
        "enable_dht",
        False,
        ("False", "FALSE ", "false\r", "'false'", "\u201cfalse\u201d", "0", "no", '"Off" '),
    ),
    ("persist_peers", True, ("True", "1", "on", "YES\r")),
    ("max_peers", 7, (" 7", "7\r\n", "7\u3000", '"7"')),
    ("dht.mode", "client", ("CLIENT", '"Client" ')),
    ("net.bind_v4", "127.0.0.1:0", ('"127.0.0.1:0"\r',)),
    ("net.bind_v6", "off", ("OFF",)),
    ("net.proxy_url", None, ("NULL ",)),
    ("relay.token", "AbC'=", ("AbC'=\r", '"AbC\'="')),
    ("dns.origins", [], ("", " ", "\r", '""', "null", "None", "[]")),
    ("dns.servers", [A, B], LISTS),
    ("local.interfaces", ["Wi-Fi 2", "lo"], ('"Wi-Fi 2", lo',)),
    ("rendezvous.schemes", ["announce", "tracker"], ("Announce, TRACKER",)),
]
REFUSED = [
    ("ENABLE_DHT", "flase\r", '"flase\\r": enable_dht: true or false expected'),
    ("ENABLE_DHT", "", '"": enable_dht: true or false expected'),
    ("MAX_PEERS", "2049", '"2049": max_peers: a whole number from 1 to 2048 expected'),
    ("DHT__MODE", "\udc92", '"\\udc92": dht.mode: one of auto, server, client expected'),
    ("RENDEZVOUS__SCHEMES", "dht", '"dht": rendezvous.schemes[0]: one of announce, tracker, provider'),
    ("NET__BIND_V4", "localhost:0", '"localhost:0": net.bind_v4: not an IP address'),
    ("RELAY__TOKEN", "my secret", '"***": relay.token: up to 4096'),
    ("NET__PROXY_URL", "socks4://me:secret@proxy.test", '"***@proxy.test": net.proxy_url: an http'),
]


@pytest.mark.parametrize(("field", "value", "texts"), READ)
def test_a_variable_is_read_in_every_form(field: str, value: object, texts: tuple[str, ...]) -> None:
    name = variable_of(field)
    for variable in (name, name.lower(), f"{name} "):
        for text in texts:
            effective = merge({"env": from_environment({variable: text})})
            assert (value_of(effective.config, field), effective.locked) == (value, (field,)), text


@pytest.mark.parametrize(("name", "text", "message"), REFUSED, ids=range(len(REFUSED)))
def test_an_error_names_the_variable_and_its_value(name: str, text: str, message: str) -> None:
    with pytest.raises(InvalidConfig) as caught:
        merge({"env": from_environment({ENV_PREFIX + name: text})})
    assert caught.value.message.startswith(f"{ENV_PREFIX}{name}={message}")
    assert "secret" not in caught.value.message


@pytest.mark.anyio
async def test_the_program_reads_and_refuses_variables() -> None:
    async with sidecar(env={variable_of(field).lower(): texts[-1] for field, _, texts in READ}) as host:
        assert len((await host.initialize())["locked"]) == len(READ)
        config = msgspec.convert((await host.call("config.get"))["config"], Config)
        for field, value, _ in READ:
            assert value_of(config, field) == value
    async with sidecar(env={"KUKURI_SIDECAR_MAX_PEERS": "many"}) as host:
        with pytest.raises(RpcError, match='KUKURI_SIDECAR_MAX_PEERS="many": max_peers'):
            await host.initialize()
