"""The effect of each fault on a frame."""

from __future__ import annotations

import pytest

from klamm.faults.effects import Effect, effect_on
from klamm.faults.rules import parse_rule
from klamm.runtime.entropy import SeededEntropy

CHUNKS = (b"\x00\x00\x00\x08", b"\x00\x00\x00\x01", b"body")


@pytest.mark.parametrize(
    ("rule", "effect"),
    [
        ("do=delay,ms=50", Effect(CHUNKS, delay_ms=50)),
        ("do=hold", Effect(CHUNKS, is_held=True)),
        ("do=throttle,bytes_per_s=100", Effect(CHUNKS, bytes_per_s=100)),
        ("do=drop", Effect(())),
        ("do=close", Effect((), closes_connection=True)),
        ("do=cut,bytes=9", Effect((b"\x00\x00\x00\x08\x00\x00\x00\x01b",), closes_connection=True)),
    ],
)
def test_effect(rule: str, effect: Effect) -> None:
    assert effect_on(parse_rule(rule), CHUNKS, SeededEntropy(1)) == effect


def test_garbled_bytes() -> None:
    """The size and correlation id are unchanged, and the same seed garbles the same bytes."""
    rule = parse_rule("do=garble,bytes=1")
    frame = b"".join(CHUNKS)
    (first,), (again,) = (effect_on(rule, CHUNKS, SeededEntropy(3)).chunks for _ in range(2))
    assert first == again != frame
    assert bytes(first[:8]) == frame[:8]
    assert sum(a != b for a, b in zip(first, frame, strict=True)) == 1
