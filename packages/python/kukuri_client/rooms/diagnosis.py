"""What ``Room.diagnose`` returns."""

from __future__ import annotations

from dataclasses import dataclass, field

from kukuri_client.session import Json


@dataclass(frozen=True)
class Finding:
    """One reason why members do not meet or data does not pass."""

    code: str
    """Stable, for programs and translations."""
    message: str
    remedy: str
    peers: list[str]
    """The endpoint ids of the members that it is about."""
    files: list[str] = field(default_factory=list)
    """The hashes of the files that it is about."""


@dataclass(frozen=True)
class Diagnosis:
    """The state of a room. ``neighbors`` and ``searches`` are as in ``topic.diagnose``."""

    findings: list[Finding]
    """The likeliest cause first; empty if all is well."""
    neighbors: list[Json]
    searches: list[Json]
    notes: list[Finding] = field(default_factory=list)
    """What is worth knowing but is no fault."""


def diagnosis_of(told: Json) -> Diagnosis:
    """Read the result of ``topic.diagnose``."""
    findings, notes = (
        [
            Finding(one["code"], one["message"], one["remedy"], one["peers"], one.get("files", []))
            for one in part
        ]
        for part in (told["findings"], told["notes"])
    )
    return Diagnosis(findings, told["neighbors"], told["searches"], notes)
