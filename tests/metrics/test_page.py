"""The Prometheus and OpenMetrics text formats."""

from __future__ import annotations

from math import inf, nan

import pytest
from prometheus_client.parser import text_string_to_metric_families

from klamm.metrics.page import MetricsPage, labels
from klamm.metrics.rates import Rates, quantile
from tests.clock import FakeClock


def written(is_open_metrics: bool) -> str:
    pieces: list[bytes] = []
    page = MetricsPage(pieces.append, is_open_metrics=is_open_metrics)
    page.add(("a_total", "apersec"), "Both", [("", 1.5), (labels(x='q"\\\nä'), inf)])
    page.add("b", "Nothing known", nan)
    page.add("none", "No samples", [])
    page.end()
    return b"".join(pieces).decode()


def test_text() -> None:
    text = written(False)
    assert [line for line in text.splitlines() if line.startswith("# TYPE")] == [
        "# TYPE a_total counter",
        "# TYPE apersec untyped",
        "# TYPE b gauge",
    ]
    families = {family.name: family.samples for family in text_string_to_metric_families(text)}
    assert families["apersec"][1].labels == {"x": 'q"\\\nä'}
    assert families["apersec"][1].value == inf


def test_open_metrics() -> None:
    text = written(True)
    assert "# TYPE a counter\na_total 1.5\n" in text
    assert "# TYPE apersec unknown\n" in text
    assert text.endswith("b nan\n# EOF\n".replace("nan", "NaN"))


def test_rates_cover_the_last_minute() -> None:
    clock = FakeClock()
    rates = Rates(clock)
    clock.advance(10_000)
    assert rates.per_second("x", 50) == 5
    clock.advance(60_000)
    assert rates.per_second("x", 50) == 0
    clock.advance(30_000)
    assert rates.per_second("x", 230) == 2


@pytest.mark.parametrize(("share", "expected"), [(0.5, 3.0), (0.99, 4.0)])
def test_quantile(share: float, expected: float) -> None:
    assert quantile([1.0, 2.0, 3.0, 4.0], share) == expected
    assert quantile([], share) == 0
