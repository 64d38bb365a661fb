"""Avro, JSON Schema and Protobuf support for the Schema Registry, the REST API, the console, the CLI and controls.

Begin with `parsed.py` for schemas, and with `lookup.py` for serializing keys and values. Each schema type has a
subpackage with its own parser, printer and compatibility check, and a `values.py` that wraps a third-party library.

`lookup.py` finds a record's schema through a registry's API, in this node or elsewhere. It asks again for each request,
because an id can be reassigned, and caches codecs by schema text. A codec (`values.py`) converts between a library's
values and JSON whose numbers keep their exact digits (`exact_json.py`).

A codec counts its work against a `Budget` (`budget.py`). A conversion starts in the event loop with a small budget, and
restarts on a thread if it needs more. On the thread, each call into C code is kept short, so that the event loop still
gets the GIL. `record_json.py` and `record_values.py` implement the JSON form of records that commands, seed files and
controls use.

A schema's stored text determines its id. So if a printer changes, its `former_text` must still produce the old text.
`registry/registration.py` uses that to match the records in `_schemas` that lack the header `klamm.text`. Protobuf
descriptors live in private pools (`protobuf/pool.py`), because klamm runs inside other programs' processes.
"""
