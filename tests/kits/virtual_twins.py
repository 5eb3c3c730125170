"""A pytest plugin that gives each test with the mark ``virtual`` a twin, whose sidecars run in the town.

The twin's id ends in ``virtual]``. The test itself keeps its id and its real processes, and becomes ``long``.
"""

import os
from contextlib import AsyncExitStack, asynccontextmanager
from functools import wraps
from inspect import Parameter, Signature, isasyncgenfunction, iscoroutinefunction, signature

import pytest

# Tests with these marks are not in the parallel stage of a tier, so a twin would save it nothing.
ELSEWHERE = ("alone", "interop", "long", "slow")
REAL_BY = ("KUKURI_SIDECAR_BIN", "KUKURI_TEST_REAL_STARTS")


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem(collector, name, obj):
    made = yield
    if not isinstance(made, list) or os.name == "nt" or any(map(os.environ.get, REAL_BY)):
        return made
    chosen = [item for item in made if _gets_twin(item, is_first=item is made[0])]
    if not chosen:
        return made
    if not iscoroutinefunction(obj):
        pytest.fail(f"{name} has the mark `virtual`, but only an async test can run so", pytrace=False)
    twins = collector._genfunctions(name, twin := _twin_of(made[0]))
    kept = [one for one, item in zip(twins, made, strict=True) if item in chosen]
    for item in kept:
        item.obj = twin
    for item in chosen:
        item.add_marker("long")
    return [*kept, *made]


def _gets_twin(item, *, is_first):
    marks = {mark.name for mark in item.iter_markers()}
    return "virtual" in marks and marks.isdisjoint(ELSEWHERE) and (is_first or "repeated" not in marks)


def _async_fixtures(item):
    found = {name: definitions[-1].func for name, definitions in item._fixtureinfo.name2fixturedefs.items()}
    return {name: one for name, one in found.items() if isasyncgenfunction(one) or iscoroutinefunction(one)}


def _arguments(function):
    return [name for name, one in signature(function).parameters.items() if one.default is one.empty]


def _twin_of(item):
    """Async fixtures are opened in each twin's town, whatever their scope. pytest provides the others."""
    test, fixtures = item.obj, _async_fixtures(item)

    async def story(values):
        async def call(function):
            for name in _arguments(function):
                if name not in values:
                    opening = await call(fixtures[name])
                    is_plain = iscoroutinefunction(fixtures[name])
                    values[name] = await (opening if is_plain else stack.enter_async_context(opening))
            function = asynccontextmanager(function) if isasyncgenfunction(function) else function
            return function(**{name: values[name] for name in _arguments(function)})

        async with AsyncExitStack() as stack:
            await (await call(test))

    @wraps(test)
    def twin(**values):
        from sim.town.processes import run_test

        run_test(lambda: story(values), values["seed"])

    wanted = [name for function in (test, *fixtures.values()) for name in _arguments(function)]
    names = [name for name in dict.fromkeys([*wanted, "seed", "on_clock"]) if name not in fixtures]
    names = ["self", *names] if item.cls else names  # pytest skips a method's first parameter.
    twin.__signature__ = Signature([Parameter(name, Parameter.POSITIONAL_OR_KEYWORD) for name in names])
    twin.pytestmark = [
        *getattr(test, "pytestmark", ()),
        pytest.mark.parametrize("on_clock", ["virtual"]).mark,
    ]
    return twin
