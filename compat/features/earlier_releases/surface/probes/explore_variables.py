"""Prints the variables that `klamm explore` sets. It builds their names, so a search of the source misses them."""

from __future__ import annotations

import json

from klamm.explore.options import VARIABLES

if __name__ == "__main__":
    print(json.dumps({f"variable KLAMM_{name.upper()}": [] for name in VARIABLES}))
