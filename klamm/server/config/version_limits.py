"""Parses `klamm.api.versions`, which limits the API versions that clients may use.

The setting can name an older Kafka release, or give the highest versions of individual APIs.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from klamm.kproto import apis
from klamm.kproto.earlier_releases import CHANGES, highest_versions
from klamm.kproto.release import KAFKA_RELEASE
from klamm.server.config.values import ConfigError

SETTING: Final = "klamm.api.versions"
NOT_SERVED: Final = -1


def version_limits(entries: Iterable[str]) -> dict[int, int]:
    """Return the highest allowed version by API key, for entries such as `2.8`, `Fetch=11` and `ShareFetch=none`.

    If several entries limit an API, the lowest limit wins. Raises ConfigError.
    """
    limits = {key: api.high for key, api in apis.APIS.items()}
    for entry in entries:
        for key, version in (_of_api(entry) if "=" in entry else _of_release(entry)).items():
            limits[key] = min(limits[key], version)
    return limits


def _of_release(entry: str) -> dict[int, int]:
    match = re.fullmatch(r"(\d+\.\d+)(\.\d+)?", entry)
    if match and match[1] == KAFKA_RELEASE:
        return {}
    if not match or match[1] not in CHANGES:
        expected = f"a release of Kafka from {next(iter(CHANGES))} to {KAFKA_RELEASE}, or a limit such as Fetch=11"
        raise ConfigError(SETTING, entry, expected)
    return dict.fromkeys(apis.APIS, NOT_SERVED) | highest_versions(match[1])


def _of_api(entry: str) -> dict[int, int]:
    name, _, text = (part.strip() for part in entry.partition("="))
    api = next((api for api in apis.APIS.values() if api.name.lower() == name.lower()), None)
    if api is None or not api.listeners & apis.BROKER:
        raise ConfigError(SETTING, entry, "the name of an API of brokers before the =, such as Fetch or ListOffsets")
    is_optional = api.key != apis.API_VERSIONS
    if text == "none" and is_optional:
        return {api.key: NOT_SERVED}
    if not re.fullmatch("[0-9]{1,5}", text) or not api.low <= int(text) <= api.high:
        expected = f"a version of {api.name} from {api.low} to {api.high}{', or none' if is_optional else ''}"
        raise ConfigError(SETTING, entry, expected)
    return {api.key: int(text)}
