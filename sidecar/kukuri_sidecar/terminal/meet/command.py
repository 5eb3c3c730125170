"""Reads the arguments of ``doctor --meet``, runs it, and chooses its output."""

from __future__ import annotations

import argparse
import sys

from kukuri_sidecar.node.config.sources import merge
from kukuri_sidecar.node.reachability.sandbox import interface_warnings
from kukuri_sidecar.terminal.config_check import check_addresses, check_config
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.meet.output import as_json, as_report, has_passed, print_rows, progress
from kukuri_sidecar.terminal.meet.plan import Plan
from kukuri_sidecar.terminal.meet.trials import run_trials
from kukuri_sidecar.terminal.screen import print_json, warn
from kukuri_sidecar.terminal.session import profile_path

DEFAULT_WAIT_S = 20  # Twice the goal, to tell a slow source from a dead one.
MAX_WAIT_S = 600
_FOR_A_VISIT = ("topic", "peer", "ask_password", "password_file", "invitation_file")


def meet(arguments: argparse.Namespace) -> bool:
    """Return whether the nodes have met in every way that is enabled. Raises UnusableInput."""
    for option in _FOR_A_VISIT:
        if getattr(arguments, option):
            raise UnusableInput(f"--meet has its own topic and peer; leave out --{option.replace('_', '-')}")
    wait_s = DEFAULT_WAIT_S if arguments.wait is None else arguments.wait
    if not 1 <= wait_s <= MAX_WAIT_S:
        raise UnusableInput(f"--wait: 1 to {MAX_WAIT_S} seconds expected")
    if arguments.data_dir is not None:
        profile_path(arguments.data_dir)
    sources = check_config(arguments)
    effective = merge(sources)
    check_addresses(effective)
    plan = Plan(effective)
    for warning in interface_warnings(effective.config):
        warn(f"warning: {warning}")
    with progress(is_live=sys.stdout.isatty() and not arguments.json) as on_row:
        rows = run_trials(plan, wait_s, on_row)
    if arguments.json:
        print_json(as_json(rows, plan.configured))
    elif arguments.report:
        sys.stdout.write(as_report(rows, plan.configured))
    else:
        print_rows(rows)
    return has_passed(rows)
