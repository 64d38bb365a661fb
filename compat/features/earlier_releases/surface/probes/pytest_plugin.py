"""Prints the fixtures, options, ini keys and marks that klamm's plugin adds to pytest, as pytest lists them."""

from __future__ import annotations

import io
import json
import os
import re
from contextlib import redirect_stdout

import pytest


def _listed(option: str) -> str:
    with redirect_stdout(io.StringIO()) as output:
        status = pytest.main(["-p", "klamm.testing.plugin", "-p", "no:cacheprovider", "--color=no", option])
    if status != pytest.ExitCode.OK:
        raise RuntimeError(f"`pytest {option}` has failed:\n{output.getvalue()}")
    return output.getvalue()


def surface() -> dict[str, list[str]]:
    fixtures = re.findall(r"(?m)^(klamm\w*)(?: \[(\w+) scope\])? -- ", _listed("--fixtures"))
    entries = {f"pytest fixture {name}": [scope or "function"] for name, scope in fixtures}
    usage = _listed("--help")
    entries |= {f"pytest option {name}": [] for name in re.findall(r"(?m)^  (--klamm[\w-]*)", usage)}
    entries |= {f"pytest ini {name}": [] for name in re.findall(r"(?m)^  (klamm\w*) \(", usage)}
    entries |= {f"pytest mark {name}": [] for name in re.findall(r"@pytest\.mark\.(klamm\w*)", _listed("--markers"))}
    return entries


if __name__ == "__main__":
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    print(json.dumps(surface()))
