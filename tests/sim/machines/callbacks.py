"""Lets simulations that run without logging notice an exception in the callback of a `Reply`."""

from __future__ import annotations

from contextlib import AbstractContextManager
from unittest import mock

from klamm.runtime import reply


def raising_callbacks() -> AbstractContextManager[object]:
    """Make `Reply.resolve` raise the exception of a callback, which it otherwise only logs."""

    def raise_again(message: str) -> None:
        raise

    return mock.patch.object(reply._logger, "exception", raise_again)
