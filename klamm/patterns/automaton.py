"""Matches names against a regular expression in linear time. Long matches regularly yield to the event loop.

The expression is compiled to an NFA. Matching builds the equivalent DFA lazily, and caches its transitions.
"""

from __future__ import annotations

from typing import Final

from klamm.patterns.char_classes import WORD, CharTest
from klamm.patterns.syntax import (
    Assertion,
    Budget,
    Chars,
    Choice,
    Node,
    Repeat,
    Sequence,
    parse,
)
from klamm.runtime.steps import Pace, Work
from klamm.tuples import NamedTuple

SIZE_MAX: Final = 100_000
"""The maximum number of elements in a pattern after its repetitions are expanded.

For comparison, a pattern in a request has at most 32,767 characters.
"""
_REMEMBERED_MAX: Final = 100_000
"""The maximum total number of NFA states in the cached DFA states. Beyond this limit, the cache is cleared."""
_FINAL: Final = 0
_END: Final = ""


class _State(NamedTuple):
    """An NFA state. It moves to `targets` on a character that passes `test`.

    If `test` is None, it moves without consuming a character, provided that the assertion `condition` holds.
    """

    test: CharTest | None
    targets: tuple[int, ...]
    condition: str = ""


def compile_pattern(text: str, size_max: int = SIZE_MAX) -> Work[Automaton]:
    """Compile a regular expression. Raises PatternError if it is invalid or has more than `size_max` elements."""
    compiler = _Compiler(Budget(size_max))
    start = yield from compiler.compile((yield from parse(text, size_max)), _FINAL)
    return Automaton(compiler.states, start)


class Automaton:
    """A compiled expression."""

    def __init__(self, states: list[_State], start: int) -> None:
        self._states, self._start = states, frozenset((start,))
        self._combined: dict[tuple[frozenset[int], str, str], frozenset[int]] = {}
        self._remembered = 0
        self._pace = Pace(256)

    def matches(self, name: str) -> Work[bool]:
        """Return whether the expression matches the whole name."""
        states, before = self._start, _END
        for char in (*name, _END):
            # Assertions only need to know whether the previous character exists and is a word character.
            kind = _END
            if before != _END:
                kind = "w" if before in WORD else "."
            key = states, kind, char
            next_states = self._combined.get(key)
            if next_states is None:
                next_states = yield from self._advance(states, kind, char)
                if self._remembered > _REMEMBERED_MAX:
                    self._combined, self._remembered = {}, 0
                self._combined[key] = next_states
                self._remembered += len(next_states) + 10
                yield
            elif self._pace.is_over():
                yield
            if not next_states:
                return False
            states, before = next_states, char
        return True

    def _advance(self, states: frozenset[int], before: str, char: str) -> Work[frozenset[int]]:
        """Return the NFA states reached by consuming `char`.

        If `char` marks the end of the input, the result is either just the final state or empty.
        """
        was_word, is_word = before == "w", char in WORD
        holds = {
            "": True,
            "start": before == _END,
            "end": char == _END,
            "boundary": was_word != is_word,
            "no boundary": was_word == is_word,
        }
        seen, pending, reached = set[int](), list(states), set[int]()
        while pending:
            state = pending.pop()
            if state not in seen:
                seen.add(state)
                test, targets, condition = self._states[state]
                if test is None:
                    if holds[condition]:
                        pending += targets
                elif char != _END and test(char):
                    reached.update(targets)
            if self._pace.is_over():
                yield
        return frozenset(seen & {_FINAL} if char == _END else reached)


class _Compiler:
    """Compiles a syntax tree to an NFA.

    The NFA is built back to front: `compile` takes a syntax node and the state that follows it, and returns the node's
    start state.
    """

    def __init__(self, budget: Budget) -> None:
        self.states = [_State(None, ())]
        self._budget = budget

    def _new(self, test: CharTest | None, *targets: int, condition: str = "") -> int:
        self.states.append(_State(test, targets, condition))
        return len(self.states) - 1

    def compile(self, node: Node, following: int) -> Work[int]:
        if self._budget.ends_step():
            yield
        match node:
            case Chars(test):
                return self._new(test, following)
            case Assertion(kind):
                return self._new(None, following, condition=kind)
            case Sequence(nodes):
                for part in reversed(nodes):
                    following = yield from self.compile(part, following)
                return following
            case Choice(nodes):
                starts = []
                for part in nodes:
                    start = yield from self.compile(part, following)
                    starts.append(start)
                return self._new(None, *starts)
        assert isinstance(node, Repeat)
        repeated, least, most = node
        end = following
        if most is None:
            # The last required repetition doubles as the loop body.
            loop = self._new(None)
            body = yield from self.compile(repeated, loop)
            self.states[loop] = _State(None, (end, body))
            following, least = (body, least - 1) if least else (loop, 0)
        else:
            for _ in range(most - least):
                following = self._new(None, end, (yield from self.compile(repeated, following)))
        for _ in range(least):
            following = yield from self.compile(repeated, following)
        return following
