"""What a rule does to the bytes of a request or response: which of them are sent, when, and what happens then."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.faults import rules
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.faults.rules import Rule
    from klamm.kproto.frame import Chunks
    from klamm.runtime.entropy import Entropy

_GARBLE_FROM: Final = 8
"""Size and correlation id stay: the frame still arrives, as the response to its request."""
_GARBLED_MAX: Final = 10_000
"""More would block the event loop."""


class Effect(NamedTuple):
    """How to send a frame. `is_held`: only after the rule is released."""

    chunks: Chunks
    delay_ms: float = 0.0
    bytes_per_s: int = 0
    is_held: bool = False
    closes_connection: bool = False


def effect_on(rule: Rule, chunks: Chunks, entropy: Entropy) -> Effect:
    """The effect of a rule on a frame, which begins with its size. Errors are in `injected_errors.py`."""
    if rule.do == rules.DELAY:
        return Effect(chunks, delay_ms=rule.delay_ms)
    if rule.do == rules.HOLD:
        return Effect(chunks, is_held=True)
    if rule.do == rules.THROTTLE:
        return Effect(chunks, bytes_per_s=rule.bytes_per_s)
    if rule.do == rules.DROP:
        return Effect(())
    if rule.do == rules.CLOSE:
        return Effect((), closes_connection=True)
    if rule.do == rules.CUT:
        return Effect((b"".join(chunks)[: rule.bytes],), closes_connection=True)
    if rule.do == rules.GARBLE:
        return Effect((_garbled(b"".join(chunks), rule.bytes, entropy),))
    return Effect(chunks)


def _garbled(data: bytes, count: int, entropy: Entropy) -> bytes:
    out = bytearray(data)
    for _ in range(min(count, _GARBLED_MAX) if len(out) > _GARBLE_FROM else 0):
        at = _GARBLE_FROM + entropy.randrange(len(out) - _GARBLE_FROM)
        out[at] ^= 1 + entropy.randrange(255)
    return bytes(out)
