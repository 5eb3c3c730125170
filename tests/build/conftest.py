"""Lets tests import the scripts of `build/`, which is not a package."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).parents[2] / "build"))
