"""Generates python-api.md and python-types.md. mkdocstrings expands each `:::` line when the site is built."""

from __future__ import annotations

from typing import Final

from klamm import testing
from tools.docs.markdown import document, paragraph

_INTRODUCTION: Final = """
This page is built from the docstrings; outside the site, read them with `python -m pydoc klamm.testing.Cluster`. For an
introduction and the pytest fixtures, see the [Python guide](../guides/python.md). The arguments of `Cluster` are
described in [Cluster options](cluster-options.md).
"""
_EXCEPTIONS: Final = """\
| Exception | Raised when |
| --- | --- |
| `ValueError` | An argument of `Cluster` is invalid. The exception is also a `ClusterError`. |
| `klamm.testing.ClusterError` | A node fails to start, for example because of an invalid setting or a busy port. \
It is also raised if you use a cluster, node or service that is not running. |
| `klamm.testing.ControlError` | A control fails. This is a subclass of `ClusterError`. |
| `klamm.testing.ControlTimeoutError` | A control times out. This is a subclass of `ControlError` and `TimeoutError`. |
| `klamm.testing.ApplicationError` | The application under test cannot be started or stopped, or a command has \
exited with an error. |
| `klamm.testing.KlammWarning` | A test may be passing by accident. This is a warning. |
| `klamm.kproto.errors.KafkaError` | The cluster rejects a method's request. `code` is Kafka's error code. |"""
_CONTROLS: Final = """
`Cluster` also has a method for each [control](controls.md), such as `produce`, `records`, `wait`, `fault` and `reset`.
[Python types](python-types.md) has their arguments and results.
"""
_HANDLES: Final = ("Application", "Fault", "ClusterNode")
"""The classes that users get from a cluster, and do not construct."""
_NO_CONSTRUCTOR: Final = "merge_init_into_class: false"
_TYPES: Final = (
    "Duration",
    "Settings",
    "Keep",
    "KeptKind",
    "NodeAction",
    "FaultAction",
    "FaultHandle",
    "RuleKeys",
    "Numbers",
    "RecordData",
    "RecordFields",
    "RecordHeaders",
    "RecordFilter",
    "SchemaChoice",
    "Timestamp",
    "Instant",
    "Position",
    "GroupType",
    "TransactionState",
    "ApiNames",
    "Decoding",
)
_KAFKA_ERRORS: Final = ("klamm.kproto.errors.KafkaError", "klamm.kproto.errors.ProtocolError")
_PROTOCOL: Final = ("klamm.testing.wire.WireClient", "klamm.kproto.catalog.message_class")


def page() -> str:
    errors = [f"klamm.testing.{name}" for name in testing.__all__ if name.endswith(("Error", "Warning"))]
    blocks = [
        paragraph(_INTRODUCTION),
        "## The cluster",
        paragraph(_CONTROLS),
        _entry("klamm.testing.Cluster", "inherited_members: false"),
        _entry("klamm.testing.aio.AsyncControls", _NO_CONSTRUCTOR, "members: false"),
        "## What a cluster returns",
        *(_entry(f"klamm.testing.{name}", _NO_CONSTRUCTOR) for name in _HANDLES),
        "## Exceptions",
        _EXCEPTIONS,
        *(_entry(name, "inherited_members: false") for name in (*errors, *_KAFKA_ERRORS)),
        "## Raw requests",
        "The message classes are in `klamm.kproto.messages`; see [Wire protocol](protocol.md).",
        *map(_entry, _PROTOCOL),
    ]
    return document("Python API", "`klamm.testing.__all__`", blocks)


def types_page() -> str:
    blocks = [
        "These are the types of the arguments and results of the [controls](controls.md).",
        "## Argument types",
        *(_entry(f"klamm.control.declarations.{name}", "show_attribute_values: true") for name in _TYPES),
        "## Result types",
        "`Record` and `DecodedRecord` can also be imported from `klamm.testing`.",
        _entry("klamm.control.results", "show_root_heading: false", "show_root_toc_entry: false"),
        _entry("klamm.testing.DecodedRecord"),
    ]
    return document("Python types", "klamm/control/", blocks)


def _entry(name: str, *options: str) -> str:
    """Return the block that mkdocstrings replaces with a name's documentation."""
    return "\n".join([f"::: {name}", *["    options:"] * bool(options), *(f"      {each}" for each in options)])
