"""The current example `answers-fastapi`. `DATABASE` names its file."""

import runpy
import sys
from pathlib import Path

FOLDER = Path(__file__).parents[4] / "examples/answers-fastapi"

sys.path.append(str(FOLDER))
app = runpy.run_path(FOLDER / "app.py")["app"]
