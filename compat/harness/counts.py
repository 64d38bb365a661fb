"""An argparse type for options such as `--seeds` and `--rounds`.

It rejects zero, because a check that never runs would pass.
"""

from __future__ import annotations

import argparse


def at_least_one(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"must be at least 1, or nothing is checked; not {text!r}")
    return int(text)
