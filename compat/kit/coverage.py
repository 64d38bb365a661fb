"""Reports which advertised API versions a run requested, which error codes it saw, and what the tested server lacks."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from compat.kit.differential.card import Card
from compat.kit.differential.plan import Served
from compat.kit.differential.step import Step
from compat.kit.pairs import Pair
from compat.kit.report import ApiVersions, Coverage
from klamm.kproto import errors
from klamm.kproto.apis import APIS
from klamm.proxy.normalize import Json


class Errors:
    """Collects the error codes that one broker has returned, by API."""

    def __init__(self) -> None:
        self._codes: dict[str, set[int]] = defaultdict(set)

    def add(self, steps: Iterable[Step]) -> None:
        for step in steps:
            if codes := set(error_codes_in(step.outcome)):
                self._codes[step.api] |= codes

    def as_json(self) -> dict[str, list[str]]:
        """Return the names of each API's error codes, in numerical order."""
        return {api: [errors.name_of(code) for code in sorted(codes)] for api, codes in sorted(self._codes.items())}


def error_codes_in(outcome: Json) -> Iterator[int]:
    """Yield all error codes in a normalized response, including zeros."""
    if isinstance(outcome, dict):
        for name, value in outcome.items():
            if name.lower().endswith("errorcode") and isinstance(value, int):
                yield value
            else:
                yield from error_codes_in(value)
    elif isinstance(outcome, list):
        for item in outcome:
            yield from error_codes_in(item)


def coverage(pair: Pair, card: Card) -> Coverage:
    """Return the report's entries on API coverage.

    `advertised` maps each API of the tested server to its lowest and highest version. `not_asked` lists the versions
    that no case requested, and `absent` lists those that only the reference serves.
    """
    advertised: dict[str, list[int]] = {}
    not_asked: list[ApiVersions] = []
    absent: list[ApiVersions] = []
    for listener, (left, right) in pair.served.items():
        for key, versions in sorted(left.items()):
            name = _name(key, listener)
            advertised[name] = [versions.start, versions.stop - 1]
            if missed := [version for version in _stable(key, versions) if (name, version) not in card.asked()]:
                not_asked.append({"api": name, "versions": missed})
        absent += _absent(left, right, listener)
    return {"advertised": advertised, "not_asked": not_asked, "absent": absent}


def _absent(left: Served, right: Served, listener: str) -> list[ApiVersions]:
    rows: list[ApiVersions] = [
        {"api": _name(key, listener), "versions": [v for v in versions if v not in left.get(key, range(0))]}
        for key, versions in sorted(right.items())
    ]
    return [row for row in rows if row["versions"]]


def _stable(key: int, versions: range) -> list[int]:
    # Brokers advertise Produce versions 0 to 2 for old librdkafka, but reject them. `odd_frames` tests those versions.
    return [v for v in versions if key in APIS and APIS[key].low <= v <= APIS[key].high]


def _name(key: int, listener: str) -> str:
    return (APIS[key].name if key in APIS else f"key {key}") + listener
