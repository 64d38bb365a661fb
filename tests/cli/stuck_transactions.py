"""Shortens the wait for a transaction that never ends. A short --timeout would also fail slow responses."""

from contextlib import contextmanager
from unittest.mock import patch

from klamm.client.operation import Backoff


class _Short(Backoff):
    def pause_ms(self, now_ms, timeout_ms):
        return super().pause_ms(now_ms, min(timeout_ms, 100))


@contextmanager
def short_transaction_waits():
    with patch("klamm.client.open_transactions.Backoff", _Short), patch("klamm.client.consumer.Backoff", _Short):
        yield
