"""Loads a schema that is split into several files, for commands, seeds and controls.

Begin with `loading.py`, which follows the references and reads only local files. `registering.py` then registers the
files in order. `avro_types.py`, `json_refs.py` and `proto_imports.py` know how each format refers to another file.
"""
