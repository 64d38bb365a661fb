"""Reads the Kafka release from an image's tag, so that its stand-in offers no more than that release."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from klamm.kproto.apis import APIS
from klamm.kproto.earlier_releases import CHANGES, highest_versions
from klamm.server.config.version_limits import SETTING

TIMESTAMPS_BEFORE_KAFKA_4: Final = {"log.message.timestamp.after.max.ms": str(2**63 - 1)}
"""Kafka 4 refuses a timestamp that is more than an hour ahead. Kafka 3 and Redpanda accept it."""
_TAG: Final = r":(?P<major>\d+)(?:\.(?P<minor>\d+))?\b[^/]*$"
_OF_WURSTMEISTER: Final = re.compile(r"wurstmeister/kafka:2\.1\d-(?P<major>\d+)\.(?P<minor>\d+)")
_OF_APACHE: Final = re.compile(rf"/kafka(?:-native)?{_TAG}")
_OF_CONFLUENT: Final = re.compile(rf"confluentinc/[\w-]+{_TAG}")
_NEWEST_MINOR: Final = 99
_LAST_OF_WURSTMEISTER: Final = (2, 8)
_RELEASES: Final = [(int(major), int(minor)) for major, minor in (name.split(".") for name in CHANGES)]


def release_of(image: str) -> tuple[int, int] | None:
    """Return the major and minor version of the Kafka in an image, or None for a tag such as `latest`."""
    if match := _OF_WURSTMEISTER.search(image) or _OF_APACHE.search(image) or _OF_CONFLUENT.search(image):
        major, minor = int(match["major"]), int(match["minor"] or _NEWEST_MINOR)
        if match.re is not _OF_CONFLUENT:
            return major, minor
        # Confluent Platform 5.5 has Kafka 2.5, 6.0 has 2.6, 7.0 has 3.0, and 8.0 has 4.0.
        return (2, 6 + minor) if major == 6 else (major - 3 if major < 6 else major - 4, minor)
    return _LAST_OF_WURSTMEISTER if "wurstmeister/" in image else None


def release_defaults(image: str, settings: Mapping[str, str]) -> dict[str, str]:
    """Return the settings with which klamm behaves like the image's release, except for those that the user has set."""
    release = release_of(image)
    if release is None or release > _RELEASES[-1]:
        return {}
    name = "{}.{}".format(*max((each for each in _RELEASES if each <= release), default=_RELEASES[0]))
    limits = _with_kraft(name) if (2, 8) <= release < (3, 7) and "zookeeper.connect" not in settings else [name]
    defaults: dict[str, str] = {}
    if release < (4, 0):
        defaults |= TIMESTAMPS_BEFORE_KAFKA_4
        if "consumer" not in settings.get("group.coordinator.rebalance.protocols", ""):  # only a preview until 4.0
            limits += ["ConsumerGroupHeartbeat=none", "ConsumerGroupDescribe=none"]
    defaults[SETTING] = ",".join(limits)
    return {name: value for name, value in defaults.items() if name not in settings}


def _with_kraft(release: str) -> list[str]:
    """Return the limits of a KRaft broker before 3.7. The table has those of a broker with ZooKeeper."""
    own = highest_versions(release)
    return ["3.7"] + [
        f"{APIS[key].name}={own.get(key, 'none')}"
        for key, version in highest_versions("3.7").items()
        if own.get(key) != version and APIS[key].name not in ("DescribeQuorum", "UnregisterBroker")
    ]
