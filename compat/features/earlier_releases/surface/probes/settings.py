"""Prints the settings of brokers, topics, groups and quotas."""

from __future__ import annotations

import json
from typing import get_args

from klamm.server.config.definitions import Kind, definitions, is_dynamic


def surface() -> dict[str, list[str]]:
    return {
        f"setting {kind} {name}": ["dynamic"] if kind == "broker" and is_dynamic(name) else []
        for kind in get_args(Kind)
        for name in definitions(kind)
    }


if __name__ == "__main__":
    print(json.dumps(surface()))
