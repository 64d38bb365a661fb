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
| `klamm.testing.ControlError` | A control fails or times out. This is a subclass of `ClusterError`. |
| `klamm.kproto.errors.KafkaError` | The cluster rejects a method's request. `code` is Kafka's error code. |"""
_KAFKA_ERRORS: Final = ("klamm.kproto.errors.KafkaError", "klamm.kproto.errors.ProtocolError")
_PROTOCOL: Final = ("klamm.testing.wire.WireClient", "klamm.kproto.catalog.message_class")


def page() -> str:
    names = [f"klamm.testing.{name}" for name in testing.__all__]
    errors = [name for name in names if name.endswith("Error")]
    blocks = [
        paragraph(_INTRODUCTION),
        "## Clusters",
        *(f"::: {name}" for name in names if name not in errors),
        "## Exceptions",
        _EXCEPTIONS,
        *(f"::: {name}\n    options:\n      inherited_members: false" for name in (*errors, *_KAFKA_ERRORS)),
        "## Raw requests",
        "The message classes are in `klamm.kproto.messages`; see [Wire protocol](../internals/protocol.md).",
        *(f"::: {name}" for name in _PROTOCOL),
    ]
    return document("Python API", "`klamm.testing.__all__`", blocks)
