"""Fuzzing of all parsers and state machines that process peers' data (`make fuzz`, needs atheris).

A target starts in a new state, accepts any bytes and must not raise. `targets` lists the modules that have
them, and `seeds` their first inputs. `one` runs a target guided by coverage, `blind` without coverage but
faster, and pure Python targets `on_pypy`. `ordeal` checks the results.
`report` runs all targets, and `ledger` sums up their cases in `.cache/fuzz/figures.md`. The tests replay
`corpus/` and `crashes/`, which `lives` reads.
"""
