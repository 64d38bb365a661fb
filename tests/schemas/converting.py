"""Builds codecs from schema texts, and calls them with a budget."""

import json

from klamm.schemas.budget import Budget
from klamm.schemas.exact_json import read_exact, write_exact
from klamm.schemas.kinds import codecs


class Converter:
    """Values are texts of JSON, as their digits matter."""

    def __init__(self, kind, schema, referenced=()):
        all_codecs = codecs(kind, schema if isinstance(schema, str) else json.dumps(schema), referenced)
        self.codec = all_codecs[min(all_codecs)]

    def write(self, text, *, is_standard=False):
        return Budget(len(text)).run(lambda: self.codec.write(read_exact(text), is_standard=is_standard))

    def read(self, data, *, is_readable=True):
        return write_exact(Budget(len(data)).run(lambda: self.codec.read(data, is_readable=is_readable)))

    def example(self):
        return write_exact(Budget(0).run(self.codec.example))


def record(name="R", /, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def logical(kind, name, /, **more):
    return {"type": kind, "logicalType": name, **more}
