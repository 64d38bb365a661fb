"""Which log directories were shut down cleanly the last time."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING

from klamm.log.disk.log_dir import UNKNOWN_BROKER_EPOCH

if TYPE_CHECKING:
    from klamm.log.disk.log_dir import LogDir

_logger = logging.getLogger(__name__)


class CleanShutdowns:
    """The clean shutdowns of a node's log directories."""

    def __init__(self, directories: Sequence[LogDir]) -> None:
        self._directories = directories
        self._is_clean: dict[str, bool] | None = None
        self._epochs: dict[str, int] = {}
        self.broker_epoch = UNKNOWN_BROKER_EPOCH
        """The broker epoch stored by the last clean shutdown; -1 after an unclean one."""

    def take(self) -> dict[str, bool]:
        """Which directories were shut down cleanly, by path. The first call removes the files that say so."""
        if self._is_clean is None:
            self._is_clean = {}
            epochs: set[int | None] = set()
            for directory in self._directories:
                broker_epoch = None
                if directory.failure is not None:
                    _logger.error("log directory %s is offline: %s", directory.path, directory.reason)
                else:
                    try:
                        broker_epoch = directory.take_clean_shutdown()
                    except OSError as error:
                        directory.fail(error)
                self._is_clean[directory.path] = broker_epoch is not None
                if broker_epoch is not None:
                    self._epochs[directory.path] = broker_epoch
                if directory.holds_partitions:
                    epochs.add(broker_epoch)
            # As in Kafka, the epoch counts only if it is the same in every directory.
            epoch = epochs.pop() if len(epochs) == 1 else None
            self.broker_epoch = UNKNOWN_BROKER_EPOCH if epoch is None else epoch
        return self._is_clean

    def restore(self, directory: LogDir) -> None:
        """Write the removed file again, as nothing in the directory has changed. Raises OSError."""
        if directory.path in self._epochs:
            directory.write_clean_shutdown(self._epochs[directory.path])
