"""The canonical form of relay URLs; tests/interop/test_relay_versions.py compares it with iroh's."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.peers.third_party_addresses import worth_learning
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.relay_url import canonical_relay_url, distinct_relays, relay_key

SPELLINGS = {
    "https://a.example": "https://a.example/",
    "https://B.Example.:443/": "https://b.example/",
    "http://c.example:80": "http://c.example/",
    "http://d.example:0443": "http://d.example:443/",
    "https://user:word@e.example/Path?query#fragment": "https://e.example/Path/",
    "http://[2001:DB8:0::1]:81/a//": "http://[2001:db8::1]:81/a//",
    "https://f.example/../a/./b/%2E./c\\d/..": "https://f.example/a/c/",
    "https://g.example/{a}|^%7e": "https://g.example/%7Ba%7D|%5E%7e/",
}


@pytest.mark.parametrize(("url", "canonical"), SPELLINGS.items())
def test_spellings_have_one_form(url: str, canonical: str) -> None:
    assert canonical_relay_url(url) == canonical
    assert distinct_relays([url, canonical, f"{canonical}other"]) == (url, f"{canonical}other")


@pytest.mark.parametrize("url", ["ftp://a", "http://.", "http://a..", "http://a:65536", "http://[", "a"])
def test_an_invalid_url_equals_only_itself(url: str) -> None:
    with pytest.raises(DecodeError):
        canonical_relay_url(url)
    assert relay_key(url) == url


@given(st.text("aA1.:/\\[]@%2e?#{", max_size=20))
def test_the_form_is_stable(rest: str) -> None:
    key = relay_key(f"https://{rest}")
    assert relay_key(key) == key


def test_a_private_relay_of_a_stranger_is_judged_by_its_canonical_form() -> None:
    urls = ("http://10.0.0.1:80/", "http://10.0.0.2./", "http://localhost./", "http://10.0.0.3\\@a.example/")
    hint = PeerHint(SecretKey(b"1" * 32).endpoint_id, (), urls)
    assert worth_learning(hint, "gossip", (), ["http://10.0.0.1"])[1] == urls[:1]
