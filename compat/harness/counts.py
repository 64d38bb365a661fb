"""An argparse type for counts such as `--seeds` and `--rounds`.

It rejects zero, because a run with zero rounds would pass without checking anything.
"""

from __future__ import annotations

import argparse


def at_least_one(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"must be at least 1, or nothing is checked; not {text!r}")
    return int(text)
