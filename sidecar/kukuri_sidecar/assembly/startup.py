"""Loads the configuration, secret key and saved data that a node needs to start."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

import anyio

from kukuri_sidecar.assembly.live_config import Patch, apply_at_start
from kukuri_sidecar.errors import ProfileInUse
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.node.config.exposure import exposure_warnings
from kukuri_sidecar.node.config.file import ConfigFile
from kukuri_sidecar.node.config.layers import Layer
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.dht.memory import DhtMemory
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.authors import AuthorLists
from kukuri_sidecar.node.reachability.sandbox import interface_warnings
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.node.storage.hardening import harden
from kukuri_sidecar.node.storage.location import naming, open_default
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.usual_key import check_key, require_usual_key
from kukuri_sidecar.node.topics.remembered import RememberedTopic
from kukuri_sidecar.node.topics.traces import Traces
from kukuri_sidecar.rooms.history.file_traces import trace_files
from kukuri_sidecar.rooms.persistence.memory import Memory, members_of, split_homes
from kukuri_sidecar.rooms.persistence.startup_state import Opened, StartupState

PROFILE_WAIT_S = 1.5  # The sidecar of a host that has just ended may live this much longer.
ENDING_WAIT_S = 35.0  # One that says that it is ending may save for 30 s, beside its other steps.
PROFILE_POLL_S = 0.05


@dataclass(frozen=True, slots=True)
class NodeOptions:
    """Options for starting a node.

    ``config`` holds the application's configuration values, not yet validated. ``bundle`` is the content of
    the ``--config`` file. ``defaults`` replace the built-in ones, below every other layer.
    """

    # This is the profile folder. None selects the default folder for ``client_name``.
    data_dir: Path | None = None
    client_name: str = ""
    ephemeral: bool = False
    secret_key_seed: bytes | None = field(default=None, repr=False)
    storage_key: bytes | None = field(default=None, repr=False)
    config: Layer = field(default_factory=dict)
    # They follow ``config``. None stands for a call that changes nothing.
    patches: Sequence[Patch | None] = ()
    bundle: ConfigFile | None = None
    defaults: Layer = field(default_factory=dict)
    is_server: bool = False  # True for a ``serve`` command.


def open_profile(options: NodeOptions) -> Profile | None:
    """Open the profile folder that ``options`` selects, if any.

    Performs blocking I/O. Raises ProfileInUse, ProfileLocked, ProfileTooNew or StorageError.
    """
    if options.data_dir:
        with naming(options.data_dir, is_default=False):
            return Profile.open(options.data_dir, options.storage_key)
    return open_default(
        options.client_name, has_key=options.secret_key_seed is not None, storage_key=options.storage_key
    )


async def wait_for_profile(options: NodeOptions) -> Profile | None:
    """Call ``open_profile`` in a thread, again for a while if the profile is in use."""
    began_at = anyio.current_time()
    while True:
        try:
            return await anyio.to_thread.run_sync(open_profile, options)
        except ProfileInUse as error:
            if anyio.current_time() >= began_at + (ENDING_WAIT_S if error.is_ending else PROFILE_WAIT_S):
                raise
        await anyio.sleep(PROFILE_POLL_S)


def begin(options: NodeOptions, profile: Profile | None) -> StartupState:
    """Validate the configuration, then load the secret key and the saved state.

    Blocks if there is a profile. Raises InvalidConfig, HostIdentity, IdentityCorrupt or StorageError.
    """
    harden()
    settings = Settings(
        bundle=options.bundle,
        host=options.config,
        profile=profile,
        defaults=options.defaults,
        is_server=options.is_server,
    )
    applied = tuple(patch is not None and apply_at_start(settings, patch) for patch in options.patches)
    config, warnings = settings.effective.config, list(settings.warnings)
    if not options.is_server:  # A server is meant to be found, and usually bound to its public address.
        warnings += exposure_warnings(settings.effective)
    warnings += interface_warnings(config)
    if profile and options.secret_key_seed is None:
        require_usual_key(profile)
    if profile:
        profile.note_format()
    if profile and options.storage_key:
        from kukuri_sidecar.node.storage.sealing_pass import seal_profile  # It loads SQLite.

        if options.secret_key_seed is None and (profile.path / identity.IDENTITY_FILE).exists():
            identity.from_profile(profile)  # Sealing must not hide that the key is damaged or was exposed.
        warnings += seal_profile(profile, options.storage_key)
    secret, origin = identity.choose(options.secret_key_seed, profile)
    files = Memory(profile) if profile else None
    memory = files if config.persist_peers else None
    saved_topics = files.topics() if files else []
    traces = _traces(profile, files, saved_topics) if profile and files else Traces()
    peers = memory.peers(wall_ms(), members_of(saved_topics)) if memory else []
    hints = memory.hints() if memory else []
    records = memory.records() if memory else []
    opinions = memory.opinions() if memory else []
    authors = files.authors() if files else AuthorLists()
    bans = memory.bans() if memory else []
    # A disabled DHT may be enabled later, so we still load its saved routing table.
    keeps_dht = files and config.dht.persist_table
    saved = DhtMemory(files, config.dht.bootstrap_nodes).nodes() if files and keeps_dht else {}
    warnings += files.warnings if files else []
    warnings += profile.exposure() if profile else []
    if profile:
        warnings += check_key(profile, secret.endpoint_id, origin, has_topics=bool(saved_topics))
    most, (homes, topics) = config.limits.topics, split_homes(saved_topics)
    if len(topics) > most:
        warnings.append(f"{len(topics) - most} remembered topics are not joined: limits.topics is {most}")
        topics = topics[:most]
    book, freshness = AddressBook(), Freshness(wall_ms)
    book.fit(config.max_peers)
    for peer in peers:
        book.prove(peer.id, peer.place, peer.seen_ms)
    for hint in hints:
        hint.restore(book)
    for known in book.known():
        book.note_found(known, "remembered")
    kept = [peer.id for peer in peers if peer.is_kept] + [hint.id for hint in hints if hint.is_kept]
    freshness.restore((record.id, record.timestamp_us) for record in records)
    return StartupState(
        secret=secret,
        settings=settings,
        opened=Opened(
            origin,
            settings.effective.locked,
            tuple(warnings),
            restored_topics=sum(not topic.is_paused for topic in topics),
            applied=applied,
        ),
        profile=profile,
        files=files,
        book=book,
        freshness=freshness,
        opinions={opinion.id: opinion.opinion for opinion in opinions},
        authors=authors,
        bans=bans,
        dht=saved,
        topics=topics + homes,
        saved_topics=saved_topics,
        traces=traces,
        kept=tuple(dict.fromkeys(kept)),
        is_server=options.is_server,
        is_ephemeral=options.ephemeral,
    )


def _traces(profile: Profile, files: Memory, topics: Sequence[RememberedTopic]) -> Traces:
    """Return the saved traces, and those of what released sidecars have stored without leaving any."""
    traces = Traces(files.traces())
    for topic in topics:
        traces.note(topic.id, topic.name, topic.history or None, is_private=bool(topic.private))
    trace_files(profile, traces, wall_ms())
    return traces
