"""The settings with which a share group reads records. A group can override the broker's defaults."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.metadata.image.image import EMPTY, GROUP_RESOURCE
from klamm.system.durations import parse_java_duration_ms
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage

_READ_COMMITTED: Final = "read_committed"


class ShareGroupSettings(NamedTuple):
    """The effective settings of one share group."""

    record_lock_duration_ms: int
    delivery_count_limit: int
    partition_max_record_locks: int
    isolation_level: int
    """0 for read_uncommitted, 1 for read_committed."""
    is_renewal_enabled: bool
    auto_offset_reset: str
    dead_letter_topic: str
    """The topic for records that are rejected or fail too often, or "" for none."""
    copies_dead_letters: bool
    """Whether dead letters include the original keys and values."""


class SettingsByGroup:
    """Caches the settings of each share group, because every fetch needs them.

    The cache is cleared when any dynamic config changes.
    """

    def __init__(self, values: Callable[[MetadataImage, str], Mapping[str, Any]]) -> None:
        self._values = values
        self._configs = EMPTY.configs
        self._settings: dict[str, ShareGroupSettings] = {}

    def of(self, image: MetadataImage, group_id: str) -> ShareGroupSettings:
        if self._configs is not image.configs:
            self._configs = image.configs
            self._settings.clear()
        name = group_id if (GROUP_RESOURCE, group_id) in image.configs else ""
        settings = self._settings.get(name)
        if settings is None:
            values = self._values(image, name)
            settings = self._settings[name] = ShareGroupSettings(
                values["share.record.lock.duration.ms"],
                values["share.delivery.count.limit"],
                values["share.partition.max.record.locks"],
                int(values["share.isolation.level"] == _READ_COMMITTED),
                values["share.renew.acknowledge.enable"],
                values["share.auto.offset.reset"],
                values["errors.deadletterqueue.topic.name"],
                values["errors.deadletterqueue.copy.record.enable"],
            )
        return settings


def reset_duration_ms(auto_offset_reset: str) -> int | None:
    """Return the duration in a `by_duration:` offset reset setting, or None for `earliest` and `latest`."""
    kind, _, text = auto_offset_reset.partition(":")
    return parse_java_duration_ms(text) if kind == "by_duration" else None
