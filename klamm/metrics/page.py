"""Writes metrics in Prometheus' text format 0.0.4 or in OpenMetrics 1.0.0."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import isinf, isnan
from typing import Final

from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work, in_parts

TEXT: Final = "text/plain; version=0.0.4; charset=utf-8"
OPEN_METRICS: Final = "application/openmetrics-text; version=1.0.0; charset=utf-8"

Sample = tuple[str, float]
"""A label string, as returned by `labels`, and a value."""
_SAMPLES_PER_STEP: Final = 200
_ESCAPES: Final = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n"})


def labels(**pairs: object) -> str:
    """Format labels, for example as `{topic="orders"}`."""
    return "{" + ",".join(f'{name}="{str(value).translate(_ESCAPES)}"' for name, value in pairs.items()) + "}"


def value_text(value: float) -> str:
    if isnan(value):
        return "NaN"
    if isinf(value):
        return "+Inf" if value > 0 else "-Inf"
    return repr(value)


class MetricsPage:
    """Formats the response to one metrics scrape.

    The callback `write` is called with each chunk of the response. If the send buffer is full, the callback returns a
    reply to wait for.

    A metric can have several names, because different dashboards expect different names. The name determines the type:
    names that end in `_total` are counters, and those that end in `persec` are untyped, as in the JMX exporter.
    """

    def __init__(self, write: Callable[[bytes], Reply[None] | None], *, is_open_metrics: bool) -> None:
        self._write, self._is_open_metrics = write, is_open_metrics

    def add(self, names: str | tuple[str, ...], text: str, samples: Iterable[Sample] | float) -> None:
        """Write a metric that has few samples. A plain number is a single sample without labels."""
        sample_list = [("", float(samples))] if isinstance(samples, int | float) else list(samples)
        for name in _as_tuple(names):
            if sample_list:
                self._write((self._head(name, text) + _lines(name, sample_list)).encode("utf-8", "replace"))

    def add_many(self, names: str | tuple[str, ...], text: str, samples: Iterable[Sample]) -> Work[None]:
        """Write a metric that has many samples, yielding to the event loop between chunks."""
        if isinstance(names, tuple):
            samples = list(samples)  # they are read once for each name
        for name in _as_tuple(names):
            head = self._head(name, text)
            for part in in_parts(samples, _SAMPLES_PER_STEP):
                yield self._write((head + _lines(name, part)).encode("utf-8", "replace"))
                head = ""

    def add_summary(self, name: str, text: str, samples: Iterable[tuple[str, str, float]]) -> None:
        """Write a summary's counts and sums. Each sample is (name suffix, labels, value)."""
        lines = "".join(f"{name}_{suffix}{labelled} {value_text(value)}\n" for suffix, labelled, value in samples)
        self._write(f"# HELP {name} {text}\n# TYPE {name} summary\n{lines}".encode())

    def end(self) -> None:
        if self._is_open_metrics:
            self._write(b"# EOF\n")

    def _head(self, name: str, text: str) -> str:
        kind = "gauge"
        if name.endswith("_total"):
            kind = "counter"
            if self._is_open_metrics:
                name = name.removesuffix("_total")
        elif name.endswith("persec"):
            kind = "unknown" if self._is_open_metrics else "untyped"
        return f"# HELP {name} {text}\n# TYPE {name} {kind}\n"


def _lines(name: str, samples: Iterable[Sample]) -> str:
    return "".join([f"{name}{labelled} {value_text(value)}\n" for labelled, value in samples])


def _as_tuple(names: str | tuple[str, ...]) -> tuple[str, ...]:
    return (names,) if isinstance(names, str) else names
