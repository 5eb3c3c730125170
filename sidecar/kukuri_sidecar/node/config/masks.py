"""Hides the configuration's secrets from a caller, such as a page, that may see and change the rest."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.net.proxies import parse_proxy
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import Effective, value_of
from kukuri_sidecar.node.config.public_servers import relay_token
from kukuri_sidecar.wire.relay_url import relay_key

MASK = "***"


def masked(config: Config) -> Config:
    """Return ``config`` with a mask for the relay's token and for the proxy's login."""
    proxy_url = config.net.proxy_url
    # The user name is masked too, as some proxies take their key in its place.
    if proxy_url and "@" in proxy_url:
        proxy_url = f"{proxy_url.partition('://')[0]}://{MASK}@{proxy_url.rpartition('@')[2]}"
    return replace(
        config,
        net=replace(config.net, proxy_url=proxy_url),
        relay=replace(config.relay, token=config.relay.token and MASK),
    )


def without_masks(changes: Mapping[str, object], config: Config) -> dict[str, object]:
    """Leave out the fields that are written back with a mask. Raises InvalidConfig if one was edited.

    So no accepted value has a mask, and a client that keeps patches for a restart can leave out the same.
    """
    shown = masked(config)
    for field, value in changes.items():
        if MASK in str(value) and value != value_of(shown, field):
            advice = "give the whole value with its secret, or the masked one as `config.get` has it"
            text = f"{field}: {MASK} stands for a secret only while the rest is unchanged: {advice}"
            raise InvalidConfig(text, field=field, index=None)
    return {field: value for field, value in changes.items() if MASK not in str(value)}


def check_token_stays(before: Effective, after: Effective, changes: Mapping[str, object]) -> None:
    """Raise InvalidConfig if ``changes`` lead a token that they do not name to a further server."""
    token = after.config.relay.token
    if changes.get("relay.token") == token:
        return
    known = _token_readers(before.config) if token == before.config.relay.token else {}
    for server, field in _token_readers(after.config).items():
        # No patch can write the other layers, so their servers are the application's own choice.
        if server not in known and after.origins.get(field) in ("host", "user"):
            advice = 'give the token itself in the same patch, or "" for none'
            text = f"relay.token: this `{field}` would send the token to another server: {advice}"
            raise InvalidConfig(text, field="relay.token", index=None)


def _token_readers(config: Config) -> dict[object, str]:
    """Return the servers that get to see the relay's token, each with the field that names it."""
    urls = [url for url in config.relay.urls if relay_token(config, url)]
    readers: dict[object, str] = dict.fromkeys(map(relay_key, urls), "relay.urls")
    proxy = parse_proxy(config.net.proxy_url or "")
    if proxy and any(url.lower().startswith("http:") for url in urls):
        readers[proxy.host] = "net.proxy_url"
    return readers
