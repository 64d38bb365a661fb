"""`KLAMM_EARLIER_BEHAVIOUR`, which selects the behaviour of the first 0.2.0 where a later release contradicts it."""

from __future__ import annotations

import os
from typing import Final, Literal, get_args

from klamm.control.errors import BAD_ARGUMENT, ControlError

VARIABLE: Final = "KLAMM_EARLIER_BEHAVIOUR"
Behaviour = Literal["lag", "log", "report", "restore", "timeouts"]
"""The manual's page on upgrading explains each."""


def earlier_behaviours() -> set[str]:
    """Return the behaviours that the variable lists. Raises ControlError if it has an unknown one."""
    names = set(os.environ.get(VARIABLE, "").replace(",", " ").lower().split())
    if unknown := sorted(names.difference(get_args(Behaviour))):
        raise ControlError(BAD_ARGUMENT, f"{VARIABLE} takes some of {', '.join(get_args(Behaviour))}; not {unknown[0]}")
    return names


def is_earlier(behaviour: Behaviour) -> bool:
    return behaviour in earlier_behaviours()
