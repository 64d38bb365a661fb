"""klamm's optional C extension, which `hatch_build.py` compiles if a compiler is available.

Everything in it has a Python equivalent, and tests compare the two. Each C file names its Python counterpart; begin
with `record_walk.c`. Set KLAMM_PURE_PYTHON=1 to disable the extension.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

FORM: Final = 16
"""The version of the C extension. A build with a different version is ignored.

Increase it here and in `module.c` whenever the C code changes.
"""


def _is_usable() -> bool:
    if os.environ.get("KLAMM_PURE_PYTHON"):
        return False
    try:
        from klamm.native import _native
    except ImportError:
        return False
    return _native.FORM == FORM


IS_ON: Final = _is_usable()
"""Whether the C extension is available and enabled. If so, the extension module is `klamm.native.c`."""
if TYPE_CHECKING or IS_ON:
    from klamm.native import _native

    c = _native
