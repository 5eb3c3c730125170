"""Misspelt configuration keys: a host keeps starting, but not with the public defaults."""

import json
from pathlib import Path

import pytest

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.file import ConfigFile
from kukuri_sidecar.node.config.layers import value_of
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.config.sources import from_environment
from lab.net import needs_lab
from peers.capture import captured
from peers.sidecar import Json, sidecar

DHT_KEYS = ("enableDht", "ENABLE_DHT", "enable-dht", "enable_dht ", "enable_dth", "enabled_dht", "use_dht")
OBEYED = [
    *(({key: False}, "enable_dht", False) for key in (*DHT_KEYS, "enable\uff3fdht", "\u200benable_dht")),
    ({"DHT": False}, "enable_dht", False),
    ({"enableDht": "false"}, "enable_dht", False),
    ({"enableDns": 0}, "enable_dns", False),
    ({"disable_dht": True}, "enable_dht", False),
    ({"dht": {"enabled": False}}, "enable_dht", False),
    ({"net": {"enable_dht": False}}, "enable_dht", False),
    ({"config": {"enable_dht": False}}, "enable_dht", False),
    ({"enable_mdns": False}, "enable_local", False),
    ({"enable_relays": False}, "relay.mode", "disabled"),
    ({"portMapping": False}, "net.port_mapping", False),
    ({"persistPeers": False}, "persist_peers", False),
    ({"relay.mode": "only"}, "relay.mode", "only"),
    ({"relays": {"urls": []}}, "relay.urls", []),
    ({"relay": {"url": "https://relay.test"}}, "relay.urls", []),
    ({"DHT": {"bootstrapNodes": ["dht.test:1"]}}, "dht.bootstrap_nodes", ["dht.test:1"]),
    ({"network": {"bind_v4": "127.0.0.1:0"}}, "net.bind_v4", "127.0.0.1:0"),
]
IGNORED = [
    ({"maxPeers": 9}, 'maxPeers; did you mean "max_peers"? It is ignored.'),
    ({"enableDht": True}, 'enableDht; did you mean "enable_dht"? It is ignored.'),
    ({"disable_dht": False}, 'disable_dht; did you mean "enable_dht"? It is ignored.'),
    ({"enableDht": False, "enable_dht": True}, 'enableDht; did you mean "enable_dht"? It is ignored.'),
    ({"bindV4": "nonsense"}, 'bindV4; did you mean "bind_v4" inside "net"? It is ignored.'),
    *(({key: False}, f"{key} ignored") for key in ("enable_tls", "_enable_dht", "$schema", "later", "node")),
    ({"ui": {"locale": "ja", "dns": False}}, "ui ignored"),
]


def settings(document: Json) -> Settings:
    return Settings(bundle=ConfigFile("app.json", json.dumps(document).encode()), host={}, profile=None)


@pytest.mark.parametrize(("document", "field", "value"), OBEYED)
def test_a_misspelt_restriction_takes_effect_and_is_reported(
    document: Json, field: str, value: object
) -> None:
    found = settings(document)
    assert (value_of(found.config, field), list(found.effective.origins)) == (value, [field])
    assert f"? To be safe, {field} is set to " in found.warnings[0]


@pytest.mark.parametrize(("document", "warning"), IGNORED)
def test_any_other_unknown_key_is_only_reported(document: Json, warning: str) -> None:
    found = settings(document)
    assert (found.config, found.warnings) == (Config(), [f"app.json: unknown key {warning}"])


def test_a_misspelt_variable_takes_effect_and_is_reported() -> None:
    source = from_environment({"KUKURI_SIDECAR_RELAY_URLS": "", "KUKURI_SIDECAR_NO_DHT": "1"})
    assert source.values == {"relay": {"urls": []}, "enable_dht": False}
    assert "did you mean KUKURI_SIDECAR_RELAY__URLS?" in source.warnings[1]


def test_a_misspelt_key_in_a_request_is_refused_with_the_right_name() -> None:
    with pytest.raises(InvalidConfig, match='did you mean "enable_dht"'):
        Settings(bundle=None, host={"enableDht": False}, profile=None)
    with pytest.raises(InvalidConfig, match='did you mean "enable_dht"'):
        settings({}).propose({"enableDht": False}, persist=False)


@needs_lab
@pytest.mark.net
@pytest.mark.e2e
@pytest.mark.anyio
async def test_a_host_with_a_file_in_camel_case_starts_and_sends_nothing(tmp_path: Path) -> None:
    off = dict.fromkeys(("enableDht", "enableDns", "enablePkarr", "enableLocal", "portMapping"), False)
    (tmp_path / "app.json").write_text(json.dumps({**off, "relayUrls": [], "later": 1}), "utf-16")
    with captured() as space:
        async with sidecar("--config", str(tmp_path / "app.json"), prefix=space.prefix) as host:
            assert len((await host.call("initialize", api_version=1, ephemeral=True))["warnings"]) == 7
            await host.call("topic.join", topic="holiday")
            assert (await host.call("health.get"))["components"]["dht"]["state"] == "disabled"
        assert space.datagrams() == []
