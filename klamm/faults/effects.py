"""A rule's effect on a request or response frame: which bytes are sent, when, and whether the connection
then closes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.faults import rules
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.faults.rules import Rule
    from klamm.kproto.frame import Chunks
    from klamm.runtime.entropy import Entropy

_GARBLE_FROM: Final = 8
"""The position of the first byte that may be garbled.

The size and correlation id before it stay intact, so that the frame still arrives and is matched to its request.
"""
_GARBLED_MAX: Final = 10_000
"""The maximum number of bytes to garble in one frame. More would block the event loop."""


class Effect(NamedTuple):
    """How to send a frame that a fault rule applies to.

    If `is_held` is true, it is not sent until the rule is released.
    """

    chunks: Chunks
    delay_ms: float = 0.0
    bytes_per_s: int = 0
    is_held: bool = False
    closes_connection: bool = False


def effect_on(rule: Rule, chunks: Chunks, entropy: Entropy) -> Effect:
    """Return a rule's effect on a size-prefixed frame. `do=error` is handled in `injected_errors.py` instead."""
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
        position = _GARBLE_FROM + entropy.randrange(len(out) - _GARBLE_FROM)
        out[position] ^= 1 + entropy.randrange(255)
    return bytes(out)
