"""Decides which misspelt keys take effect: those that turn something off or restrict the network.

An unknown key must not stop a host, because a newer version may have written it. But ignoring
``"enableDht": false`` would connect a private node to the public DHT.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import Layer, put, resolve, value_of
from kukuri_sidecar.node.config.spelling import probable_field
from kukuri_sidecar.node.config.variables import BOOLEANS

# Key: a field whose default contacts other machines. Value: the setting that turns this off.
_OFF: dict[str, object] = {
    **dict.fromkeys(("enable_dht", "enable_dns", "enable_pkarr", "enable_local"), False),
    **dict.fromkeys(("net.port_mapping", "dns.public_fallback"), False),
    **{field: [] for field in ("dht.bootstrap_nodes", "dns.origins", "pkarr.relays", "relay.urls")},
    **dict.fromkeys(("publish.dht", "publish.dns_pkarr", "publish.local", "publish.provider"), "none"),
    "rendezvous.schemes": [],
    "relay.mode": "disabled",
}
# These fields also restrict the network, but they have no setting that could replace an invalid value.
_ROUTES = ("net.bind_v4", "net.bind_v6", "net.proxy_url", "dns.servers", "local.interfaces")


def guesses(key: str, value: object) -> Iterator[tuple[str, object, str, bool]]:
    """Yield (key, value, probable field, is negated) for an unknown key, or for the keys nested in it."""
    if isinstance(value, Mapping):
        for name, inner in value.items():
            yield from guesses(f"{key}.{name}", inner)
    elif guess := probable_field(key):
        yield key, value, *guess


def restriction(field: str, value: object, *, is_negated: bool) -> Layer:
    """Return ``{field: value}`` if a misspelt key for ``field`` must take effect, otherwise ``{}``."""
    default = value_of(Config(), field)
    switch = BOOLEANS.get(str(value).strip().lower())
    if switch is not None and (field in _OFF or default is True):
        return {field: _OFF.get(field, False)} if switch is is_negated else {}
    if value == default or field not in (*_OFF, *_ROUTES):
        return {}
    alone: dict[str, object] = {}
    put(alone, field, value)
    try:
        resolve({"": alone})
    except InvalidConfig:
        return {field: _OFF[field]} if field in _OFF else {}
    return {field: value}
