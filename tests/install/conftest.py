"""The tests of templates import from `build`, also when they are run alone."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).parents[2] / "build"))
