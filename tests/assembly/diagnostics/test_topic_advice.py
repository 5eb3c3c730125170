"""Each finding has a sentence, a remedy and a row in the guide."""

from kukuri_sidecar.assembly.diagnostics.advice import ADVICE
from kukuri_sidecar.assembly.diagnostics.topic_advice import TEXTS
from kukuri_sidecar.assembly.diagnostics.topic_meeting import of_advice
from peers.sidecar import ROOT


def test_the_guide_lists_every_code():
    guide = (ROOT / "docs/guides/troubleshooting.md").read_text(encoding="utf-8")
    assert [code for code in TEXTS if f"`{code}`" not in guide] == []
    assert [
        code for code in ADVICE.keys() - TEXTS if f"`{code}`" in guide and not of_advice(code).remedy
    ] == []
