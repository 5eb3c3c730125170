from __future__ import annotations

import pytest

from kukuri_sidecar.net.proxies import is_proxy_url, parse_proxy, proxy_for, unusable_variables

PROXY = "http://proxy.example:3128"


@pytest.mark.parametrize(
    ("url", "environ", "proxy"),
    [
        ("https://relay.example/pkarr", {}, None),
        ("https://relay.example/pkarr", {"https_proxy": PROXY}, PROXY),
        ("https://relay.example/pkarr", {"HTTPS_PROXY": "proxy.example:3128"}, PROXY),
        ("https://relay.example/pkarr", {"http_proxy": PROXY}, None),
        ("http://relay.example/pkarr", {"http_proxy": PROXY}, PROXY),
        ("https://relay.example/pkarr", {"all_proxy": PROXY}, PROXY),
        ("https://relay.example/pkarr", {"ALL_PROXY": "socks5://proxy.example"}, "socks5://proxy.example"),
        ("https://relay.example/pkarr", {"all_proxy": "socks4://proxy.example"}, None),
        ("https://relay.example/pkarr", {"https_proxy": f'"{PROXY}" '}, PROXY),
        ("http://127.0.0.1:8080/pkarr", {"http_proxy": PROXY}, None),
        ("http://[::1]/pkarr", {"http_proxy": PROXY}, None),
        ("http://localhost/pkarr", {"http_proxy": PROXY}, None),
        ("https://relay.example", {"https_proxy": PROXY, "no_proxy": "other.example, relay.example"}, None),
        ("https://relay.example", {"https_proxy": PROXY, "NO_PROXY": ".example"}, None),
        ("https://relay.example", {"https_proxy": PROXY, "no_proxy": "lay.example"}, PROXY),
        ("https://relay.example", {"https_proxy": PROXY, "no_proxy": "relay.example:443"}, None),
        ("https://relay.example", {"https_proxy": PROXY, "no_proxy": "*"}, None),
        ("https://10.1.2.3", {"https_proxy": PROXY, "no_proxy": "10.0.0.0/8"}, None),
        ("https://relay.example:65535", {"https_proxy": PROXY}, PROXY),
        ("https://relay.example:65536", {"https_proxy": PROXY}, None),
        ("https://[1.2.3.4", {"https_proxy": PROXY}, None),
    ],
)
def test_the_environment_says_where_the_way_leads(
    url: str, environ: dict[str, str], proxy: str | None
) -> None:
    assert proxy_for(url, None, environ) == proxy


def test_the_configured_proxy_holds_for_everything() -> None:
    assert proxy_for("http://127.0.0.1/", PROXY, {"no_proxy": "*"}) == PROXY


@pytest.mark.parametrize(
    "text", ["socks4://a", "http://", "a.example:1", "http://a:b", "http://a:0", "http://["]
)
def test_what_is_no_proxy(text: str) -> None:
    assert not is_proxy_url(text)


@pytest.mark.parametrize(
    ("typed", "password"),
    [("a#b", "a#b"), ("12#34", "12#34"), ("a/b?c@d:e", "a/b?c@d:e"), ("gr%C3%BCn", "grün"), ("grün", "grün")],
)
def test_a_password_needs_no_escapes(typed, password):
    proxy = parse_proxy(f"HTTP://me:{typed}@proxy.example:3128/")
    assert (proxy.scheme, str(proxy.host)) == ("http", "proxy.example:3128")
    assert proxy.login == (b"me", password.encode())


def test_an_unusable_proxy_is_named_and_not_bypassed_if_strict():
    environ = {"ALL_PROXY": "socks4://proxy.example", "http_proxy": PROXY}
    assert unusable_variables(environ) == ["ALL_PROXY"]
    assert proxy_for("https://relay.example", None, environ, is_strict=True) == environ["ALL_PROXY"]
