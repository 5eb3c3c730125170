"""Decides from the user's configuration which rows are tried, and how each pair of nodes is configured."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_address

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import Effective, Layer, value_of, with_changes
from kukuri_sidecar.node.config.lower_layers import binds
from kukuri_sidecar.node.config.public_servers import home_relays, rendezvous_relays
from kukuri_sidecar.terminal.config_check import free_ports
from kukuri_sidecar.terminal.meet.rows import TRIALS

# Key: a pair of nodes. Value: its rows. DNS serves what the pkarr pair has published, which also spares one
# of the few writes that a public pkarr relay grants.
PAIRS = {
    "dht": ("dht.id", "dht.name"),
    "pkarr": ("dns.id", "pkarr.id", "pkarr.name"),
    "local": ("local.id", "local.name"),
    "direct": ("dial.direct",),
    "relay": ("dial.relay",),
}
CHECKS = ("udp.egress", "bootstrap.each")  # These checks of `diagnostics.run` are rows too.
# These belong to the user's own node, or would let somebody else introduce the two.
_STRANGER = {
    "bootstrap_peers": [],
    "keepers": [],
    "former_keepers": [],
    "net.advertise": [],
    "dht.mode": "client",
    "publish.provider": "none",
    "rendezvous.pkarr": False,
}
_NO_SERVER = {"enable_dns": False, "relay.mode": "disabled", "net.port_mapping": False}


class Plan:
    """What a configuration allows. It never switches on a source or a server that the user has off."""

    def __init__(self, effective: Effective) -> None:
        self.config = effective.config
        self.configured = sorted(effective.origins)
        self.skipped = {id_: why for id_ in TRIALS if (why := self._why_skipped(id_))}
        self.skipped_checks = {id_: why for id_ in CHECKS if (why := self._why_not_checked(id_))}

    @property
    def has_source(self) -> bool:
        """Whether the configuration can look anybody up, even if no trial can show that."""
        config = self.config
        return bool(
            (config.relay.mode != "only" and (config.enable_dht or config.enable_local))
            or (config.enable_dns and config.dns.origins)
            or (config.enable_pkarr and config.pkarr.relays)
        )

    @property
    def is_on_loopback(self) -> bool:
        """Whether no UDP socket of the nodes can reach another machine."""
        return all(ip_address(one.host).is_loopback for one in binds(self.config) if one)

    def rows_of(self, pair: str) -> list[str]:
        """Return the rows that a pair tries."""
        return [id_ for id_ in PAIRS[pair] if id_ not in self.skipped]

    def schemes_of(self, pair: str) -> list[str]:
        """Return the pair's schemes of rendezvous. Without the DHT, `announce` only allows the other ways."""
        in_dht = [one for one in self.config.rendezvous.schemes if one != "provider"]
        return [*in_dht] if pair == "dht" else ["announce"]

    def layers_of(self, pair: str) -> tuple[Layer, Layer]:
        """Return the configurations of the node that is sought and of the one that seeks it."""
        # DNS stays as it is: it knows only what pkarr publishes, and its fallback resolves servers' names.
        changes: dict[str, object] = {
            f"enable_{source}": False for source in ("dht", "pkarr", "local") if source != pair
        }
        if pair == "pkarr":
            changes["rendezvous.pkarr"] = "pkarr.name" not in self.skipped
        elif pair in ("local", "direct"):
            changes |= _NO_SERVER
        elif pair == "relay" and self.config.relay.mode != "only":
            changes["relay.mode"] = "prefer"  # The connection would otherwise move to a direct path.
        return self._layer(changes), self._layer(changes | {"publish.dns_pkarr": "none"})

    def layer_for_checks(self) -> Layer:
        """Return the configuration of a node that uses all sources, and publishes nothing at a server."""
        peers = self.config.bootstrap_peers
        return self._layer({"publish.dht": "none", "publish.dns_pkarr": "none", "bootstrap_peers": peers})

    def _layer(self, changes: Mapping[str, object]) -> Layer:
        # Defaults are left out, as a time limit that is set no longer grows on a slow line.
        own = {field: value_of(self.config, field) for field in self.configured}
        return with_changes({}, {**own, **free_ports(self.config.net), **_STRANGER, **changes})

    def _why_not_checked(self, id_: str) -> str | None:
        if self.config.offline:
            return "`offline` is true"
        if id_ == "udp.egress":
            return "`relay.mode` is `only`" if self.config.relay.mode == "only" else None
        return None if self.config.bootstrap_peers else "`bootstrap_peers` is empty"

    def _why_skipped(self, id_: str) -> str | None:
        config = self.config
        source, _, way = id_.partition(".")
        if config.offline:
            return "`offline` is true"
        if config.relay.mode == "only" and (source in ("dht", "local") or way == "direct"):
            return "`relay.mode` is `only`"
        if source == "dial":
            return _why_no_relay(config) if way == "relay" else None
        if way == "name" and not (config.rendezvous.schemes and self.schemes_of(source)):
            return "`rendezvous.schemes` has no scheme for it"
        if id_ == "pkarr.name":
            if rendezvous_relays(config, has_listed_schemes="rendezvous.schemes" in self.configured):
                return None
            return "`rendezvous.pkarr` is not true" if config.pkarr.relays else "`pkarr.relays` is empty"
        if not value_of(config, f"enable_{source}"):
            return f"`enable_{source}` is false"
        return None if id_ == "dht.name" else _why_no_record(config, source)


def _why_no_relay(config: Config) -> str | None:
    if home_relays(config):
        return None
    if config.relay.mode == "disabled":
        return "`relay.mode` is `disabled`"
    return "a node on loopback skips the public relays" if config.relay.urls else "`relay.urls` is empty"


def _why_no_record(config: Config, source: str) -> str | None:
    if source == "dns":
        if not config.dns.origins:
            return "`dns.origins` is empty"
        why = _why_no_record(config, "pkarr") if config.enable_pkarr else "`enable_pkarr` is false"
        return why and f"DNS serves what is published through pkarr, and {why}"
    if source == "pkarr" and not config.pkarr.relays:
        return "`pkarr.relays` is empty"
    field = "publish.dns_pkarr" if source == "pkarr" else f"publish.{source}"
    policy, has_relay = value_of(config, field), bool(home_relays(config))
    shows_relay = has_relay and policy in ("auto", "relay", "all")
    shows_addresses = config.relay.mode != "only" and (
        policy in ("direct", "all") or (policy == "auto" and not has_relay)
    )
    if shows_addresses or (shows_relay and source != "local"):
        return None
    return f"`{field}` is `{policy}`, which leaves nothing to publish"
