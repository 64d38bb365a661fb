"""A schema's references are fetched once each, however long their chain is."""

import json

from klamm.http.message import Response
from klamm.runtime.steps import run_to_completion
from klamm.schemas.lookup import Schemas


def content(index):
    references = [
        {"name": f"s{each}", "subject": f"s{each}", "version": 1} for each in (index - 1, index - 2) if each >= 0
    ]
    return {"schemaType": "JSON", "schema": "{}", "references": references}


def test_the_longest_chain_that_the_registry_allows():
    asked = []

    def respond(request):
        asked.append(int(request.path.split("/")[2][1:]))
        return Response(200, json.dumps(content(asked[-1])).encode())

    assert run_to_completion(Schemas(respond).codecs_of(content(1000)))
    assert sorted(asked) == list(range(1000))
