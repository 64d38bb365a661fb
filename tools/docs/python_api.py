"""Generates docs/reference/python-api.md, in which mkdocstrings expands each `:::` line when the site is built."""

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
_HANDLES: Final = ("klamm.testing.Application", "klamm.testing.ClusterNode", "klamm.testing.Fault")
"""The classes that users get from a cluster, and do not construct."""
_NO_CONSTRUCTOR: Final = "\n    options:\n      merge_init_into_class: false"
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
    "TransactionState",
    "ApiNames",
    "Decoding",
)
_KAFKA_ERRORS: Final = ("klamm.kproto.errors.KafkaError", "klamm.kproto.errors.ProtocolError")
_PROTOCOL: Final = ("klamm.testing.wire.WireClient", "klamm.kproto.catalog.message_class")


def page() -> str:
    names = [f"klamm.testing.{name}" for name in testing.__all__]
    errors = [name for name in names if name.endswith(("Error", "Warning"))]
    blocks = [
        paragraph(_INTRODUCTION),
        "## Clusters",
        *(f"::: {name}{_NO_CONSTRUCTOR * (name in _HANDLES)}" for name in names if name not in errors),
        f"::: klamm.testing.aio.AsyncControls{_NO_CONSTRUCTOR}\n      members: false",
        "## Argument types",
        *(f"::: klamm.control.declarations.{name}\n    options:\n      show_attribute_values: true" for name in _TYPES),
        "## Result types",
        "::: klamm.control.results\n    options:\n      show_root_heading: false\n      show_root_toc_entry: false",
        "## Exceptions",
        _EXCEPTIONS,
        *(f"::: {name}\n    options:\n      inherited_members: false" for name in (*errors, *_KAFKA_ERRORS)),
        "## Raw requests",
        "The message classes are in `klamm.kproto.messages`; see [Wire protocol](../internals/protocol.md).",
        *(f"::: {name}" for name in _PROTOCOL),
    ]
    return document("Python API", "`klamm.testing.__all__`", blocks)
