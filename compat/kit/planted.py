"""Keeps the released command `python -m compat.kit.planted` working. It runs `injected_bugs.py`."""

import runpy

if __name__ == "__main__":
    runpy.run_module("compat.kit.injected_bugs", run_name="__main__")
