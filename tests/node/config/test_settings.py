"""Configuration layers of a running node: what a patch changes, what it cannot, what the profile stores."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from kukuri_sidecar.errors import EnvLocked, InvalidConfig, StorageError
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.file import CONFIG_FILE, ConfigFile
from kukuri_sidecar.node.config.layers import Layer
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.storage.profile import Profile

Json = dict[str, Any]  # any JSON object


@pytest.fixture
def profile(tmp_path: Path) -> Profile:
    return Profile.open(tmp_path / "profile")


def settings(
    profile: Profile | None = None, *, bundle: Json | None = None, host: Json | None = None
) -> Settings:
    return Settings(
        bundle=None if bundle is None else ConfigFile("app.json", json.dumps(bundle).encode()),
        host=host or {},
        profile=profile,
    )


def change(settings: Settings, patch: Layer, *, persist: bool = False) -> tuple[str, ...]:
    found = settings.propose(patch, persist=persist)
    if persist:
        settings.save(found)
    settings.accept(found)
    return found.changed


def kept(profile: Profile) -> Json:
    data = profile.read(CONFIG_FILE)
    assert data is not None
    value: Json = json.loads(data)
    return value


def test_null_takes_our_value_away_and_the_lower_layer_shows() -> None:
    ours = settings(bundle={"max_peers": 10, "net": {"bind_v6": None}}, host={"max_peers": 20})
    assert ours.effective.origins == {"max_peers": "host", "net.bind_v6": "bundle"}
    assert change(ours, {"max_peers": 30, "log": {"level": "debug"}}) == ("max_peers", "log.level")
    assert change(ours, {"max_peers": None}) == ("max_peers",)
    assert (ours.config.max_peers, ours.effective.origins["max_peers"]) == (10, "bundle")
    assert change(ours, {"max_peers": None}) == ()
    assert change(ours, {"log": None, "net": None}) == ("log.level",), "the bundle's values are not ours"
    assert ours.config.net.bind_v6 is None


def test_off_switches_a_family_off_where_null_cannot() -> None:
    ours = settings()
    assert change(ours, {"net": {"bind_v6": None}}) == ()
    assert change(ours, {"net": {"bind_v6": "off"}}) == ("net.bind_v6",)
    with pytest.raises(InvalidConfig, match="at least one"):
        ours.propose({"net": {"bind_v4": "off"}}, persist=False)


@pytest.mark.parametrize(
    ("patch", "field"),
    [
        ({"max_peers": 7, "log": {"level": "loud"}}, "log.level"),
        ({"max_peers": 7, "no_such": None}, "no_such"),
        ({"max_peers": 7, "net": {"no_such": None}}, "net.no_such"),
        ({"max_peers": 7, "net": []}, "net"),
        ({"max_peers": 7, "bootstrap_peers": ["not-a-peer"]}, "bootstrap_peers"),
        (
            {"max_peers": 7, "connect": {"backoff_min_ms": 60_000, "backoff_max_ms": 100}},
            "connect.backoff_min_ms",
        ),
    ],
)
def test_one_bad_entry_rejects_everything(patch: Json, field: str) -> None:
    """One invalid value rejects the whole patch, and nothing changes."""
    ours = settings(host={"max_peers": 20})
    before = ours.effective, ours._layers
    with pytest.raises(InvalidConfig) as caught:
        ours.propose(patch, persist=True)
    assert caught.value.details["field"] == field
    assert (ours.effective, ours._layers) == before


def test_a_proposal_alone_changes_nothing() -> None:
    ours = settings()
    assert ours.propose({"max_peers": 7}, persist=True).changed == ("max_peers",)
    assert (ours.config, ours.effective.origins) == (Config(), {})


def test_what_the_environment_fixes_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    """A variable locks one field of a group, not the whole group."""
    monkeypatch.setenv("KUKURI_SIDECAR_DHT__MODE", "client")
    ours = settings(host={"dht": {"mode": "server"}})
    assert (ours.config.dht.mode, ours.effective.locked) == ("client", ("dht.mode",))
    with pytest.raises(EnvLocked) as caught:
        ours.propose({"max_peers": 7, "dht": {"mode": "server"}}, persist=False)
    assert caught.value.details == {"field": "dht.mode"}
    assert change(ours, {"dht": {"mode": "client", "persist_table": False}}) == ("dht.persist_table",)
    assert change(ours, {"dht": None}) == ("dht.persist_table",)
    assert (ours.config.dht.mode, ours.effective.origins) == ("client", {"dht.mode": "env"})


def test_what_is_kept_is_good_when_the_environment_no_longer_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUKURI_SIDECAR_ENABLE_DHT", "true")
    with pytest.raises(InvalidConfig, match="enable_dht: true or false expected"):
        settings().propose({"enable_dht": 1}, persist=True)  # 1 equals true only in Python


@pytest.mark.parametrize(("bundle", "field"), [([], "--config"), ({"max_peers": "x"}, "max_peers")])
def test_a_bundle_that_makes_no_sense_is_named(bundle: Any, field: str) -> None:
    with pytest.raises(InvalidConfig) as caught:
        settings(bundle=bundle)
    assert caught.value.details["field"] == field


def test_a_variable_that_does_not_parse_names_what_is_allowed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUKURI_SIDECAR_DHT__MODE", "on")
    with pytest.raises(InvalidConfig, match=r'MODE="on": dht\.mode: one of auto, server, client expected'):
        settings()


def test_a_persisted_value_is_there_after_a_restart(profile: Profile) -> None:
    first = settings(profile, host={"max_peers": 20})
    change(first, {"max_peers": 30, "log": {"level": "debug"}}, persist=True)
    again = settings(profile)
    assert (again.config.max_peers, again.effective.origins["max_peers"]) == (30, "user")
    change(again, {"max_peers": 40})
    assert change(again, {"max_peers": None}) == ("max_peers",)
    assert again.config.max_peers == 30, "without persist only this run's value goes"
    change(again, {"max_peers": None, "log": None}, persist=True)
    assert again.config == settings(profile).config == Config()
    assert kept(profile) == {}


def test_comments_survive_a_change(profile: Profile) -> None:
    commented = {"_note": {"deep": [1]}, "net": {"advertise": [], "//": "why"}, "max_peers": 9}
    profile.write(CONFIG_FILE, json.dumps(commented).encode())
    change(settings(profile), {"max_peers": 7, "net": {"advertise": None}}, persist=True)
    assert kept(profile) == {"_note": {"deep": [1]}, "net": {"//": "why"}, "max_peers": 7}


def test_a_file_that_broke_meanwhile_is_not_replaced(profile: Profile) -> None:
    ours = settings(profile)
    profile.write(CONFIG_FILE, b"{ half")
    with pytest.raises(StorageError) as caught:
        change(ours, {"max_peers": 7}, persist=True)
    assert caught.value.details == {"operation": "read"}
    assert (ours.config.max_peers, profile.read(CONFIG_FILE)) == (50, b"{ half")


def test_without_a_profile_nothing_is_kept() -> None:
    ours = settings()
    assert ours.save(ours.propose({"max_peers": 7}, persist=True)) is False


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_of_a_windows_editor_is_like_any_other(profile: Profile, encoding: str) -> None:
    """Notepad and PowerShell start a file with a byte order mark."""
    profile.write(
        CONFIG_FILE, json.dumps({"max_peers": 7, "_später": 1}, ensure_ascii=False).encode(encoding)
    )
    ours = settings(profile)
    assert ours.config.max_peers == 7
    change(ours, {"max_peers": 8}, persist=True)
    assert kept(profile) == {"max_peers": 8, "_später": 1}


def test_half_a_character_in_a_file_is_named(profile: Profile) -> None:
    profile.write(CONFIG_FILE, "{}".encode("utf-16") + b"\0")
    with pytest.raises(InvalidConfig, match=CONFIG_FILE):
        settings(profile)
