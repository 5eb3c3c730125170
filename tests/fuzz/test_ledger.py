"""Cases are summed up as long as the code is unchanged."""

from __future__ import annotations

from pathlib import Path

import pytest

from fuzz import ledger
from fuzz.ledger import Row, note, taken


@pytest.fixture
def page(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / ".cache/fuzz/figures.md"
    monkeypatch.setattr(ledger, "FIGURES", path)
    return path


def test_a_new_clone_starts_at_zero(page: Path) -> None:
    assert taken("dns") == 0
    note("dns", Row(cases=7, longest=7))
    assert taken("dns") == 7


def test_runs_add_up(page: Path) -> None:
    note("dns", Row(cases=1_000, guided=1_000, longest=1_000, cpu_s=10, growth_mib=1))
    note("krpc", Row(cases=7, longest=7, cpu_s=1))
    note("dns", Row(cases=5_000, longest=5_000, cpu_s=5, growth_mib=2))
    note("dns", Row(cases=3_000, longest=3_000, cpu_s=1, growth_mib=3))
    krpc, dns = page.read_text().splitlines()[-2:]
    assert krpc.startswith("| krpc | 7 |")
    assert dns.startswith("| dns | 9,000 | 1,000 | 5,000 | 5 s | 1,000 | 2 MiB | 0 |")


def test_another_code_starts_again(page: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    note("dns", Row(cases=1_000, longest=1_000))
    note("krpc", Row(cases=1_000, longest=1_000))
    before = ledger.code
    monkeypatch.setattr(ledger, "code", lambda name: "changed" if name == "dns" else before(name))
    note("dns", Row(cases=1, longest=1))
    krpc, dns = page.read_text().splitlines()[-2:]
    assert krpc.startswith("| krpc | 1,000 |")
    assert dns.startswith("| dns | 1 |")
