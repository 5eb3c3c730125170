"""What a `masked` caller, such as a page, sees of the configuration's secrets, and what it may write back."""

import json

import pytest

from kits.named_rows import table
from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.config.fields import PUBLIC_RELAYS
from kukuri_sidecar.node.config.file import CONFIG_FILE, ConfigFile
from kukuri_sidecar.node.config.masks import masked
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.storage.profile import Profile

OURS, SPARE, OTHER = "https://ours.test/", "https://spare.test/", "https://other.test/"
PROXY, SHOWN = "http://ada:hush@proxy.test:3128", "http://***@proxy.test:3128"
APP = {"net": {"proxy_url": PROXY}, "relay": {"urls": [OURS, SPARE], "token": "hush"}}


def settings(*patches, bundle=APP, host=None, profile=None):
    made = Settings(
        bundle=ConfigFile("app.json", json.dumps(bundle).encode()), host=host or {}, profile=profile
    )
    for patch in patches:
        made.accept(made.propose(patch, persist=False))
    return made


def proxy(url):
    return {"net": {"proxy_url": url}}


def relay(**fields):
    return {"relay": fields}


@table(
    ("given", "shown"),
    {
        "a login": ((PROXY, "hush"), (SHOWN, "***")),
        "a key as the user": (("socks5://hush@p.test", None), ("socks5://***@p.test", None)),
        "signs in the password": (("http://a:h@u://s/h#?@p.test", None), ("http://***@p.test", None)),
        "no secret": (("http://p.test", ""), ("http://p.test", "")),
        "nothing": ((None, None), (None, None)),
    },
)
def test_what_is_shown(given, shown):
    config = masked(settings(bundle=proxy(given[0]) | relay(token=given[1])).config)
    assert (config.net.proxy_url, config.relay.token) == shown


@table(
    ("earlier", "patch", "changed"),
    {
        "both masks": ([], proxy(SHOWN) | relay(urls=[OURS, SPARE], token="***"), ()),
        "a mask beside a change": ([], relay(token="***", mode="only"), ("relay.mode",)),
        "fewer relays": ([], relay(urls=[SPARE], token="***"), ("relay.urls",)),
        "another spelling": ([], relay(urls=["https://OURS.test"]), ("relay.urls",)),
        "a public relay": ([], relay(urls=[OURS, PUBLIC_RELAYS[0]]), ("relay.urls",)),
        "a relay with its token": ([], relay(urls=[OTHER], token="new"), ("relay.urls", "relay.token")),
        "a relay without a token": ([], relay(urls=[OTHER], token=""), ("relay.urls", "relay.token")),
        "a relay while there is no token": ([relay(token="")], relay(urls=[OTHER]), ("relay.urls",)),
        "back to the app's relays": ([relay(urls=[OTHER])], {"relay": None}, ("relay.urls",)),
        "a proxy that sees only TLS": ([], proxy("http://bo:new@other.test"), ("net.proxy_url",)),
    },
)
def test_what_is_accepted(earlier, patch, changed):
    assert settings(*earlier).propose(patch, persist=False, is_masked=True).changed == changed


@table(
    ("earlier", "patch", "field"),
    {
        "another host": ([], proxy("http://***@other.test:3128"), "net.proxy_url"),
        "another port": ([], proxy("http://***@proxy.test:80"), "net.proxy_url"),
        "another scheme": ([], proxy("socks5://***@proxy.test:3128"), "net.proxy_url"),
        "a mask of an earlier proxy": ([proxy("http://a:b@next.test")], proxy(SHOWN), "net.proxy_url"),
        "a mask without a secret": ([relay(token="")], relay(token="***"), "relay.token"),
        "an edited mask": ([], relay(token="***x"), "relay.token"),
        "a mask in a list": ([], relay(urls=["https://***@ours.test/"]), "relay.urls"),
        "a relay with the mask": ([], relay(urls=[OURS, OTHER], token="***"), "relay.token"),
        "a relay alone": ([], relay(urls=[OTHER]), "relay.token"),
        "a relay with the app's token": ([], relay(urls=[OTHER], token=None), "relay.token"),
        "the app's token afterwards": ([relay(urls=[OTHER], token="x")], relay(token=None), "relay.token"),
        "our relay without TLS": ([], relay(urls=["http://ours.test/"]), "relay.token"),
        "a proxy that sees the token": (
            [relay(urls=["http://o.test"])],
            proxy("http://p.test"),
            "relay.token",
        ),
    },
)
def test_what_is_refused(earlier, patch, field):
    ours = settings(*earlier)
    with pytest.raises(InvalidConfig) as refused:
        ours.propose(patch, persist=False, is_masked=True)
    assert (refused.value.details["field"], "hush" in refused.value.message) == (field, False)
    assert ours.propose(patch, persist=False).patch  # The host itself is not bound.


def test_neither_a_mask_nor_its_secret_is_saved(tmp_path):
    profile = Profile.open(tmp_path)
    ours = settings(bundle={}, host=APP, profile=profile)
    ours.save(ours.propose(proxy(SHOWN) | relay(token="***", mode="only"), persist=True, is_masked=True))
    assert json.loads(profile.read(CONFIG_FILE)) == relay(mode="only")


def test_a_saved_relay_does_not_get_the_hosts_token_at_the_next_start(tmp_path):
    ours = settings(bundle=relay(urls=[OURS]), host=relay(token="hush"), profile=Profile.open(tmp_path))
    patch = relay(urls=[OTHER], token="")
    assert ours.propose(patch, persist=False, is_masked=True).patch
    with pytest.raises(InvalidConfig, match="another server"):
        ours.propose(patch, persist=True, is_masked=True)


def test_a_login_in_a_relays_url_is_dropped():
    urls = ["https://ada:hu@sh@ours.test/a@b", OURS]
    config = settings(bundle=relay(urls=urls) | {"pkarr": {"relays": urls}}).config
    assert config.relay.urls == config.pkarr.relays == ["https://ours.test/a@b", OURS]
