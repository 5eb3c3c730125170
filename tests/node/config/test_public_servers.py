"""When public relays and resolvers are used. Only values: no node runs here."""

from typing import Any

import pytest

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.config.fields import PUBLIC_RELAYS, Config
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.config.public_servers import (
    TEST_GUARD,
    check_test_guard,
    fallback_resolvers,
    home_relays,
    relay_token,
)

LOOPBACK = {"bind_v4": "127.0.0.1:0", "bind_v6": "off"}
RESPELLED = "https://EUC1-1.relay.n0.iroh.link:443"


def config(**fields: Any) -> Config:
    return resolve({"host": fields}).config


@pytest.mark.parametrize(
    ("fields", "has_relays", "has_resolvers"),
    [
        ({}, True, True),
        ({"net": {"bind_v4": "127.0.0.1:0"}}, True, True),
        ({"net": LOOPBACK}, False, False),
        ({"net": LOOPBACK, "relay": {"mode": "only"}}, False, False),
        ({"relay": {"mode": "only"}}, True, False),
        ({"relay": {"mode": "disabled"}}, False, True),
        ({"relay": {"urls": []}}, False, True),
        ({"dns": {"public_fallback": False}}, True, False),
        ({"dns": {"servers": ["192.0.2.1:53"]}}, True, False),
        ({"dns": {"origins": []}}, True, False),
        ({"enable_dns": False}, True, False),
    ],
)
def test_who_uses_them(fields: dict[str, Any], has_relays: bool, has_resolvers: bool) -> None:
    assert home_relays(config(**fields)) == (PUBLIC_RELAYS if has_relays else ())
    assert bool(fallback_resolvers(config(**fields))) is has_resolvers


OWN_SERVERS = {
    "relay": {"urls": ["https://own.example"]},
    "dht": {"bootstrap_nodes": ["own.example:6881"]},
    "pkarr": {"relays": ["https://own.example/pkarr"]},
    "dns": {"origins": ["own.example."]},
}


def test_an_app_with_only_its_own_servers_asks_no_public_resolver_unless_it_says_so() -> None:
    assert not fallback_resolvers(config(**OWN_SERVERS))
    assert fallback_resolvers(config(**OWN_SERVERS | {"dns": OWN_SERVERS["dns"] | {"public_fallback": True}}))
    for default in OWN_SERVERS:
        assert fallback_resolvers(config(**OWN_SERVERS | {default: {}})), default
    unused = {"relay": {"mode": "disabled"}, "enable_dht": False, "enable_pkarr": False}
    assert not fallback_resolvers(config(**unused, dns=OWN_SERVERS["dns"]))


def test_only_our_own_relays_get_the_token() -> None:
    assert {relay_token(config(relay={"token": "t"}), url) for url in PUBLIC_RELAYS} == {None}
    mixed = config(relay={"token": "t", "urls": [RESPELLED, "https://own.example"]})
    assert relay_token(mixed, "https://OWN.example./") == "t"
    for url in (
        RESPELLED,
        "http://own.example",
        "https://own.example/other",
        "https://own.example@b.example",
    ):
        assert relay_token(mixed, url) is None


@pytest.mark.parametrize(
    ("fields", "field"),
    [
        ({}, "relay.urls"),
        ({"net": LOOPBACK, "relay": {"urls": [RESPELLED]}}, "relay.urls"),
        ({"relay": {"urls": []}}, "dns.public_fallback"),
        ({"relay": {"urls": []}, "enable_dns": False}, "dht.bootstrap_nodes"),
        ({"net": LOOPBACK}, "pkarr.relays"),
        ({"net": LOOPBACK, "enable_pkarr": False}, "dns.origins"),
        ({"net": LOOPBACK, "enable_pkarr": False, "dns": {"origins": ["DNS.iroh.link"]}}, "dns.origins"),
    ],
)
def test_the_guard_is_on_in_tests_only(
    fields: dict[str, Any], field: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(InvalidConfig) as caught:
        check_test_guard(config(**fields))
    assert caught.value.details["field"] == field
    monkeypatch.delenv(TEST_GUARD)
    check_test_guard(config(**fields))
