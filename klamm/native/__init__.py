"""klamm's C code, which `hatch_build.py` compiles if there is a compiler.

Python does the same work otherwise, and tests compare the two. Each C file names its counterpart; begin with
`record_walk.c`. KLAMM_PURE_PYTHON=1 in the environment turns the C code off.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

FORM: Final = 9
"""Increase it here and in `module.c` with each change of the C code. A module from an older source is not used."""


def _is_usable() -> bool:
    if os.environ.get("KLAMM_PURE_PYTHON"):
        return False
    try:
        from klamm.native import _native
    except ImportError:
        return False
    return _native.FORM == FORM


IS_ON: Final = _is_usable()
"""Whether `c` is there and is to be used."""
if TYPE_CHECKING or IS_ON:
    from klamm.native import _native

    c = _native
