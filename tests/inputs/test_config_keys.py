"""Unknown configuration keys are refused wherever they stand, so a typo never brings the public defaults."""

import json
from contextlib import closing
from pathlib import Path

import pytest

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.config.file import ConfigFile
from kukuri_sidecar.node.config.layers import closest_field
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.config.sources import from_environment
from kukuri_sidecar.node.storage.profile import Profile
from lab.net import needs_lab
from peers.capture import captured
from peers.sidecar import LOOPBACK, Json, RpcError, sidecar

UNKNOWN = [
    *(
        ({key: False}, f'{key}: unknown field; did you mean "enable_dht"?')
        for key in ("enableDht", "ENABLE_DHT", "enable-dht", "enable_dht ", "enable_dth", "enable_doh")
    ),
    ({"\u200benable_dht": False}, '\\u200benable_dht: unknown field; did you mean "enable_dht"?'),
    ({"relay": {"only": True}}, "relay.only: unknown field"),
    ({"relay.mode": "only"}, 'relay.mode: unknown field; did you mean "mode" inside "relay"?'),
    ({"relays": {"urls": []}}, 'relays: unknown field; did you mean "relay"?'),
    ({"net": {"enable_dht": False}}, "net.enable_dht: unknown field"),
    ({"ui": {"locale": "ja"}}, "ui: unknown field"),
    ({"ui._note": 1}, "ui._note: unknown field"),
]


def settings(document: Json) -> Settings:
    return Settings(bundle=ConfigFile("app.json", json.dumps(document).encode()), host={}, profile=None)


@pytest.mark.parametrize(("document", "message"), UNKNOWN)
def test_an_unknown_key_is_refused_in_both_files(document: Json, message: str, tmp_path: Path) -> None:
    with pytest.raises(InvalidConfig) as caught:
        settings(document)
    assert caught.value.message.startswith(f"app.json: {message}")
    assert caught.value.details == {"field": message.partition(":")[0], "index": None}
    with closing(Profile.open(tmp_path)) as profile:
        profile.write("config.json", json.dumps(document).encode())
        with pytest.raises(InvalidConfig) as caught:
            Settings(bundle=None, host={}, profile=profile)
    assert caught.value.message.startswith(f"config.json: {message}")


@pytest.mark.parametrize("key", ["_enable_dht", "//", "# why", "$schema"])
def test_a_comment_sets_nothing_and_gives_no_warning(key: str) -> None:
    found = settings({key: {"enable_dht": False}, "relay": {key: False, "mode": "only"}})
    assert (found.effective.origins, found.warnings) == ({"relay.mode": "bundle"}, [])


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("KUKURI_SIDECAR_RELAY_URLS", "did you mean KUKURI_SIDECAR_RELAY__URLS?"),
        ("kukuri_sidecar_net.bind_v4", "did you mean KUKURI_SIDECAR_NET__BIND_V4?"),
        ("KUKURI_SIDECAR_SECRET_KEY_HEX", "unset or rename it"),
        ("KUKURI_SIDECAR_NET", "unset or rename it"),
        ("KUKURI_SIDECAR_", "unset or rename it"),
    ],
)
def test_an_unknown_variable_is_refused_without_its_value(name: str, advice: str) -> None:
    with pytest.raises(InvalidConfig) as caught:
        from_environment({name: "hidden"})
    assert caught.value.message == f"the environment variable {name} names no configuration field; {advice}"
    assert caught.value.details == {"field": name, "index": None}


def test_two_names_of_one_field_must_agree() -> None:
    upper, lower = "KUKURI_SIDECAR_ENABLE_DHT", "kukuri_sidecar_enable_dht"
    assert from_environment({upper: "off", lower: "0"}).values == {"enable_dht": False}
    with pytest.raises(InvalidConfig, match=f"{upper}.*{lower} gives enable_dht another value"):
        from_environment({upper: "on", lower: "0"})


def test_a_misspelt_key_in_a_request_is_refused_with_the_right_name() -> None:
    with pytest.raises(InvalidConfig, match='did you mean "enable_dht"'):
        Settings(bundle=None, host={"enableDht": False}, profile=None)
    with pytest.raises(InvalidConfig, match='did you mean "enable_dht"'):
        settings({}).propose({"enableDht": False}, persist=False)


@needs_lab
@pytest.mark.net
@pytest.mark.anyio
async def test_a_host_with_a_file_in_camel_case_is_refused_and_sends_nothing(tmp_path: Path) -> None:
    (tmp_path / "app.json").write_text(json.dumps({"enableDht": False}), "utf-16")
    # A node that ignored the key would pass the test guard and query this bootstrap address.
    config = {**LOOPBACK, "dht": {"bootstrap_nodes": ["127.0.0.1:9"]}}
    with captured() as space:
        async with sidecar("--config", str(tmp_path / "app.json"), prefix=space.prefix) as host:
            with pytest.raises(RpcError, match=r"app\.json: enableDht: unknown field") as caught:
                await host.call("initialize", api_version=1, ephemeral=True, config=config)
            assert caught.value.kind == "invalid_config"
        assert space.datagrams() == []


def test_a_guess_does_not_rest_on_the_name_of_the_section():
    assert (closest_field("relay.only"), closest_field("relay.url")) == (None, "relay.urls")
