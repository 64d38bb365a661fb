"""Names of subjects. `:.east:orders` is the subject `orders` in the context `.east`."""

from __future__ import annotations

from typing import Final

DEFAULT_CONTEXT: Final = "."
GLOBAL_CONTEXT: Final = ".__GLOBAL"
"""The name of the global context. Its config and mode apply to all contexts that have none of their own."""
ANY_CONTEXT: Final = ":*:"
"""The prefix that stands for all contexts. For example, `:*:orders` matches `orders-value` in any context."""


def split_subject(subject: str) -> tuple[str, str]:
    """Split a subject into its context and its unqualified name."""
    if not subject.startswith(":."):
        return DEFAULT_CONTEXT, subject
    context, _, name = subject[1:].partition(":")
    return context, name


def join_subject(context: str, name: str) -> str:
    return name if context == DEFAULT_CONTEXT else f":{context}:{name}"


def normal_subject(subject: str) -> str:
    """Normalize a subject to its stored form: `:.:orders` becomes `orders`."""
    return join_subject(*split_subject(subject))


def context_of(subject: str) -> str:
    context, _ = split_subject(subject)
    return context


def context_scope(context: str) -> str:
    """Return the scope name of a whole context, such as `:.east:`, for configs and modes.

    It is "" for the default context.
    """
    return join_subject(context, "")


def context_prefix(subject: str) -> str:
    """Return a subject's context prefix, such as `:.east:`, or "" for the default context."""
    return context_scope(context_of(subject))


def matches_prefix(subject: str, prefix: str) -> bool:
    """Return whether a subject matches `prefix`.

    A prefix that names no context matches only subjects in the default context.
    """
    context, name = split_subject(subject)
    if prefix.startswith(ANY_CONTEXT):
        return name.startswith(prefix[len(ANY_CONTEXT) :])
    wanted, start = split_subject(prefix)
    return context == wanted and name.startswith(start)
