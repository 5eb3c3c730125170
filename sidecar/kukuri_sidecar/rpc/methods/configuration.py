"""Methods to read and change the configuration."""

from __future__ import annotations

from typing import Annotated, Any

import msgspec
from msgspec import Meta

from kukuri_sidecar.common_types import ConfigOrigin, Params, Result
from kukuri_sidecar.errors import EnvLocked, InvalidConfig, StorageError
from kukuri_sidecar.node.config.masks import masked
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.values import literal
from kukuri_sidecar.rpc.registry import rpc


class ConfigGetParams(Params):
    """Params of `config.get`."""

    masked: Annotated[
        bool,
        Meta(
            description="true: `***` stands for `relay.token` and for the login in `net.proxy_url`. "
            "Always true for a page."
        ),
    ] = False


class ConfigGetResult(Result):
    """The effective configuration."""

    config: Annotated[
        dict[str, Any],  # the values are JSON, as described by config.schema.json
        Meta(
            description="Every configuration field with its value in force, nested as in "
            "`config.schema.json`."
        ),
    ]
    origins: Annotated[
        dict[str, ConfigOrigin],
        Meta(
            description="The layer that set each value, by dotted field name such as `dht.mode`: `bundle` "
            "(file given by `--config`), `user` (`config.json` in the profile), `host` (`initialize` and "
            "`config.set`) or `env` (environment variable). Fields that are not listed have their "
            "default."
        ),
    ]
    locked: Annotated[
        list[str],
        Meta(
            description="Dotted names of the fields that an environment variable fixes; `config.set` cannot "
            "change them."
        ),
    ]


class ConfigSetParams(Params):
    """Params of `config.set`."""

    patch: Annotated[
        dict[str, Any],  # the values are arbitrary JSON here; the node validates them
        Meta(
            description="The fields to change, nested as in `initialize`. `null` removes the application's "
            "own value, so that the value of the next lower layer or the default applies."
        ),
    ]
    persist: Annotated[
        bool,
        Meta(
            description="true: also write the change to `config.json` in the profile, so that it survives a "
            "restart."
        ),
    ] = False
    dry_run: Annotated[
        bool, Meta(description="true: validate the patch and report what would change, but change nothing.")
    ] = False
    masked: Annotated[
        bool,
        Meta(
            description="true: a value with `***` leaves its field unchanged, and is refused unless it is "
            "exactly as in a `masked` `config.get`. A patch that would send `relay.token` to another server "
            "is refused unless it names the token. Always true for a page."
        ),
    ] = False


class ConfigSetResult(Result):
    """The changes that `config.set` made. With `dry_run`, the changes that it would make."""

    changed: Annotated[
        list[str], Meta(description="Dotted names of the fields whose value in force is different now.")
    ]
    persisted: Annotated[
        bool,
        Meta(
            description="true: the change was written to the profile. Always false with `dry_run` and for an "
            "`ephemeral` node, which has no profile."
        ),
    ]
    warnings: Annotated[
        list[str],
        Meta(
            description="Warnings in English: `null` has removed a value that `initialize` was given; "
            "`persist` may have no effect at the next start; a setting hides less than it may seem to; or "
            "something that was published stays readable."
        ),
    ]


@rpc("config.get")
def config_get(call: Call, params: ConfigGetParams) -> ConfigGetResult:
    """Return the effective configuration, each value's source, and the fields locked by the environment."""
    effective = call.server.node.settings.effective
    return ConfigGetResult(
        config=msgspec.to_builtins(masked(effective.config) if params.masked else effective.config),
        origins={field: literal(origin) for field, origin in effective.origins.items()},
        locked=list(effective.locked),
    )


@rpc("config.set", errors=(InvalidConfig, EnvLocked, StorageError))
async def config_set(call: Call, params: ConfigSetParams) -> ConfigSetResult:
    """Change the configuration of the running node, without a restart.

    The patch is atomic: if any value is invalid or is locked by an environment variable, nothing changes. New
    `bootstrap_peers` are dialled immediately and used by all joined topics.

    `null` removes the application's override of a field, so the underlying setting or default applies again.
    To disable an address family, set `net.bind_v4` or `net.bind_v6` to `"off"`. Changing either field closes
    inbound connections, because only a QUIC client can migrate to a new address. Outbound connections stay
    open.
    """
    configured = await call.server.configure(
        params.patch, persist=params.persist, dry_run=params.dry_run, is_masked=params.masked
    )
    return ConfigSetResult(
        changed=list(configured.changed),
        persisted=configured.is_persisted,
        warnings=list(configured.warnings),
    )
