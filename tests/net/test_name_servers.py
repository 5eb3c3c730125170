"""Which of its two lists of DNS servers Windows is asked for. The lists themselves are simulated."""

from types import SimpleNamespace

import pytest

from kukuri_sidecar.net import dns_library, name_servers


@pytest.mark.parametrize(
    ("adapters", "registry", "expected"),
    [(["192.0.2.1"], ["192.0.2.2"], "192.0.2.1"), ([], ["192.0.2.2"], "192.0.2.2"), ([], [], "127.0.0.1")],
)
def test_the_registry_counts_only_if_no_adapter_has_a_server(monkeypatch, adapters, registry, expected):
    monkeypatch.setattr(name_servers, "sys", SimpleNamespace(platform="win32"))
    monkeypatch.setattr("kukuri_sidecar.net.ip_helper.dns_servers", lambda: adapters)
    win32util = SimpleNamespace(get_dns_info=lambda: SimpleNamespace(nameservers=registry))
    monkeypatch.setattr(dns_library.dns, "win32util", win32util, raising=False)
    assert name_servers.system_servers() == ((expected, 53),)
