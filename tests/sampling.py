"""Splits the cases of a long test between CI and `make soak`."""

import pytest


def sampled(cases, every):
    """Parameters of which CI runs each `every`-th. The others have the mark `soak`."""
    return [
        pytest.param(case, marks=[pytest.mark.soak("CI runs a sample of these cases")] if at % every else [])
        for at, case in enumerate(cases)
    ]
