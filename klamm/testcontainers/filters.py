"""The filters with which Docker's clients list containers, networks, volumes and events."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping

from klamm.http.message import Request
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.json_api import json_object


class Filters:
    def __init__(self, request: Request) -> None:
        self.wanted: dict[str, list[str]] = {}
        for name, values in json_object(request.parameters().get("filters", "")).items():
            if values and isinstance(values, list | dict):  # in an object, the keys are the items
                self.wanted[name] = [str(each) for each in values]

    def match(self, labels: Mapping[str, str], **values: Collection[str]) -> bool:
        """Return whether a resource has all wanted labels, and one wanted value of each other filter."""
        for name, wanted in self.wanted.items():
            if name == "label":
                continue
            if name not in values:
                raise Refused(f"klamm does not support the filter {name}")
            if not any(_matches(name, each, value) for each in wanted for value in values[name]):
                return False
        return has_labels(labels, self.wanted.get("label", ()))


def _matches(name: str, wanted: str, value: str) -> bool:
    if name == "id":
        return value.startswith(wanted)
    if name != "name":
        return value == wanted
    try:
        return bool(re.search(wanted, value) or re.search(wanted, f"/{value}"))
    except re.error as error:
        raise ApiError(400, f"the filter for names is invalid: {error}") from None


def has_labels(labels: Mapping[str, str], wanted: Iterable[str]) -> bool:
    """Return whether `labels` matches Docker's filters, each of which is `name` or `name=value`."""
    for each in wanted:
        name, equals, value = each.partition("=")
        if name not in labels or (equals and labels[name] != value):
            return False
    return True
