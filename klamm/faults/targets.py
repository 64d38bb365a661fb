"""The traffic that a rule can select instead of Kafka clients' requests: the Schema Registry's, or followers' fetches.

Each target supports only some of the keys and actions of a rule.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from fnmatch import fnmatchcase
from typing import Any, Final

from klamm.tuples import NamedTuple

REGISTRY_API: Final = "SchemaRegistry"
_METHODS: Final = ("GET", "POST", "PUT", "DELETE", "HEAD", "OPTIONS")
_NOT_FOR_REGISTRY: Final = (
    "version", "client_id", "topic", "partition", "group", "transactional_id", "connection", "whole", "follower",
)  # fmt: skip
_REGISTRY_ACTIONS: Final = ("error", "lose_request", "lose_response", "delay", "hold", "count", "run", "close")
_NOT_FOR_FOLLOWERS: Final = ("client_id", "group", "transactional_id")


class RegistryRequests(NamedTuple):
    """The Schema Registry requests that a rule selects. `path` is a pattern."""

    methods: frozenset[str]
    path: str

    def matches(self, method: str, path: str) -> bool:
        return method in self.methods and fnmatchcase(path, self.path)


def alternatives(value: Any) -> list[str]:
    """Split a list, or a string such as `Produce|Fetch`, into its items."""
    return [str(each).strip() for each in (value if isinstance(value, list | tuple) else str(value).split("|"))]


def registry_requests(settings: Mapping[str, Any], do: str) -> RegistryRequests | None:
    """Return the registry requests that a rule selects, or None if the rule is not for the registry.

    Raises ValueError.
    """
    apis = {name.lower() for name in alternatives(settings.get("api", ""))}
    if REGISTRY_API.lower() not in apis:
        for key in sorted(settings.keys() & {"method", "path"}):
            raise ValueError(f"{key} requires api={REGISTRY_API}")
        return None
    if len(apis) > 1:
        raise ValueError(f"api={REGISTRY_API} cannot be combined with Kafka's APIs: add a second rule")
    for key in (key for key in _NOT_FOR_REGISTRY if key in settings):
        raise ValueError(f"{key} has no effect with api={REGISTRY_API}; select its requests with method and path")
    if do not in _REGISTRY_ACTIONS:
        raise ValueError(f"with api={REGISTRY_API}, do must be one of {', '.join(_REGISTRY_ACTIONS)}, not {do!r}")
    methods, path = (
        {name.upper() for name in alternatives(settings.get("method", _METHODS))},
        settings.get("path", "*"),
    )
    if not methods <= set(_METHODS):
        raise ValueError(f"method must be one of {', '.join(_METHODS)}, not {settings['method']!r:.80}")
    if not isinstance(path, str) or not path.startswith(("/", "*")) or re.search(r"\?\w+=", path):
        raise ValueError(f"path must be a pattern such as /subjects/*/versions, without a query, not {path!r:.80}")
    return RegistryRequests(frozenset(methods), path)


def registry_error(value: Any) -> int:
    """Parse an HTTP error status, or a registry error code whose first three digits are one. Raises ValueError."""
    from http import HTTPStatus

    text = str(value).strip()
    if not re.fullmatch("[45][0-9]{2}([0-9]{2})?", text) or int(text[:3]) not in set(HTTPStatus):
        expected = "an HTTP status such as 503, or a registry error code such as 40401"
        raise ValueError(f"with api={REGISTRY_API}, error must be {expected}, not {value!r:.80}")
    return int(text)


def check_follower_keys(settings: Mapping[str, Any], do: str) -> None:
    """Raise ValueError if a rule with `follower` has a key or an action that does not work with replica fetches."""
    if [name.lower() for name in alternatives(settings.get("api", "Fetch"))] != ["fetch"]:
        raise ValueError("a rule with follower matches only Fetch requests: remove api")
    for key in (key for key in _NOT_FOR_FOLLOWERS if key in settings):
        raise ValueError(f"{key} has no effect with follower")
    if do in ("run", "garble", "corrupt"):
        raise ValueError(f"do={do} cannot be combined with follower")
    if do not in ("error", "count") and (keys := sorted(settings.keys() & {"topic", "partition"})):
        raise ValueError(
            f"with follower, {keys[0]} requires do=error or do=count: a follower fetches all topics in one request, "
            f"so do={do} would affect all of them"
        )
