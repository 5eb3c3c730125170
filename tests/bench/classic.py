"""A sidecar that uses one of aioquic's own congestion controllers: `python classic.py reno` or `cubic`."""

import sys
from importlib import import_module

from aioquic.quic.congestion.base import register_congestion_control

from kukuri_sidecar.cli import main
from kukuri_sidecar.proto.quic import congestion

if __name__ == "__main__":
    name = sys.argv.pop()
    controller = getattr(import_module(f"aioquic.quic.congestion.{name}"), f"{name.title()}CongestionControl")
    congestion.register = lambda: register_congestion_control(congestion.NAME, controller)
    sys.exit(main())
