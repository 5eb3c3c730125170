"""A case of `make day`, its figures, and how they are judged."""

from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass, field
from math import inf

from bench.day.town import OURS, Town
from bench.rows import Row, median


class AtLeast(float):
    """A budget that is the smallest allowed figure."""


@dataclass(frozen=True)
class Trial:
    figures: Mapping[str, float]  # by unit; an infinite time means that the two did not meet
    note: str = ""


@dataclass
class Case:
    name: str
    version: str
    budgets: Mapping[str, float | None]  # the largest allowed figure, by unit
    measure: Callable[[Town, "Case"], Awaitable[Trial]]
    repeats: int = 1
    trials: list[Trial] = field(default_factory=list)

    def __str__(self) -> str:
        return f"{self.name}: {self.version}"

    def rows(self) -> Iterator[Row]:
        """Judge the worst trial. Releases and TCP are only shown."""
        for index, (unit, most) in enumerate(self.budgets.items()):
            values = [trial.figures[unit] for trial in self.trials]
            sign, relation = (-1, ">=") if isinstance(most, AtLeast) else (1, "<=")
            worst, missing = (
                sign * max((sign * value for value in values), default=inf),
                self.repeats - len(values),
            )
            parts = [shown(worst, unit)] if values else []
            if len(values) > 1:
                over = sum(most is not None and sign * value > sign * most for value in values)
                parts.append(f"p50 {shown(median(values), '')}, {over} of {len(values)} over")
            elif values and not index and self.trials[0].note:
                parts.append(self.trials[0].note)
            if missing:
                parts.append(f"{missing} not measured")
            name, value = "" if index else str(self), "; ".join(parts)
            if most is None or not self.version.startswith(OURS):
                yield Row(name, value)
            else:
                yield Row(name, value, f"{relation} {most:g}", not missing and sign * worst <= sign * most)


def shown(value: float, unit: str) -> str:
    return "not met" if value == inf else f"{round(value, 1):,g} {unit}".rstrip()
