"""The forms in which Windows and macOS keep a proxy, and what overrides it."""

import pytest

from kukuri_sidecar.net.proxies import proxy_for, unusable_settings, use_system_proxy
from kukuri_sidecar.net.system_proxy import from_registry, from_scutil

RELAY = "https://relay.example/"
SCUTIL = """<dictionary> {
  ExceptionsList : <array> {
    0 : *.local
    1 : 169.254/16
  }
  ExcludeSimpleHostnames : 1
  FTPPassive : 1
  HTTPEnable : 0
  HTTPPort : 1
  HTTPProxy : off.example
  HTTPSEnable : 1
  HTTPSPort : 3128
  HTTPSProxy : proxy.example
  ProxyAutoConfigEnable : 0
  SOCKSEnable : 1
  SOCKSPort : 1080
  SOCKSProxy : fd00::1
  __SCOPED__ : <dictionary> {
    en1 : <dictionary> {
      ExceptionsList : <array> {
        0 : *.example
      }
      HTTPSProxy : scoped.example
    }
  }
}
"""


def windows(server="a:1", **values):
    use_system_proxy(from_registry({"ProxyEnable": 1, "ProxyServer": server, **values}))


@pytest.mark.parametrize(
    ("server", "plain", "secure"),
    [
        ("a:1", "http://a:1", "http://a:1"),
        ("http://a:1/", "http://a:1/", "http://a:1/"),
        ("[fd00::1]:1", "http://[fd00::1]:1", "http://[fd00::1]:1"),
        ("http=a:1;HTTPS=b:2;ftp=c:3;", "http://a:1", "http://b:2"),
        ("http=a:1", "http://a:1", None),
        ("socks=c:3 https=b:2", "socks5://c:3", "http://b:2"),
        ("socks=socks://c:3;http=", "socks5://c:3", "socks5://c:3"),
        ("", None, None),
    ],
)
def test_the_forms_of_windows(server, plain, secure):
    windows(server)
    assert [proxy_for(url, None, {}) for url in ("http://relay.example/", RELAY)] == [plain, secure]


def test_a_proxy_that_is_switched_off():
    windows(ProxyEnable=0)
    assert proxy_for(RELAY, None, {}) is None


@pytest.mark.parametrize(
    ("bypass", "spared", "not_spared"),
    [
        ("<local>", "relay", "[fd00::1]"),
        ("other; *.EXAMPLE", "relay.example.", "relay.example.org"),
        (".example", "relay.example", "example"),
        ("relay.example", "relay.example", "myrelay.example"),
        ("relay.example:8443", "relay.example:8443", "relay.example"),
        ("https://a.example;http://b.example", "a.example", "b.example"),
        ("10.*", "10.1.2.3", "110.1.2.3"),
        ("10.0.0.0/8;x/8", "10.1.2.3", "relay.example"),
        ("[fd00::1]", "[fd00::1]", "f"),
        ("fd00::/8", "[fd00::1]", "10.1.2.3"),
        ("", "127.0.0.1", "relay"),
    ],
)
def test_the_bypass_list(bypass, spared, not_spared):
    windows(ProxyOverride=bypass)
    assert [proxy_for(f"https://{host}/", None, {}) for host in (spared, not_spared)] == [None, "http://a:1"]


def test_the_forms_of_macos():
    use_system_proxy(from_scutil(SCUTIL))
    assert proxy_for(RELAY, None, {}) == "http://proxy.example:3128"
    assert proxy_for("http://relay.example/", None, {}) == "socks5://[fd00::1]:1080"
    for host in ("relay.local", "169.254.1.2", "relay"):
        assert proxy_for(f"https://{host}/", None, {}) is None
    assert unusable_settings({}) == []


def test_the_configuration_and_the_variables_win():
    windows()
    assert proxy_for(RELAY, "http://b:2", {}) == "http://b:2"
    assert proxy_for(RELAY, None, {"ALL_PROXY": "c:3"}) == "http://c:3"
    for environ in ({"http_proxy": "c:3"}, {"no_proxy": "relay.example"}, {"NO_PROXY": "*"}):
        assert proxy_for(RELAY, None, environ) is None
    assert proxy_for(RELAY, None, {"no_proxy": "other.example"}) == "http://a:1"


def test_what_cannot_be_used_is_named_unless_it_is_overridden():
    windows("socks4://a:1", AutoConfigURL="http://a/proxy.pac")
    assert unusable_settings({}) == ["the system's proxy setting", "the system's PAC file"]
    assert proxy_for(RELAY, None, {}) is None
    assert proxy_for(RELAY, None, {}, is_strict=True) == "socks4://a:1"
    assert unusable_settings({"https_proxy": "c:3"}) == unusable_settings({"no_proxy": "*"}) == []
