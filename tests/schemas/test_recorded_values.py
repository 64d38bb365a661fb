"""Every schema in the recorded comparisons can serialize values, or fails with a clear error."""

import pytest

from klamm.schemas.budget import Budget
from klamm.schemas.exact_json import read_exact, write_exact
from klamm.schemas.kinds import codecs, parse
from tests.registry.recorded import rows


@pytest.mark.parametrize(("kind", "share"), [("AVRO", 1), ("PROTOBUF", 1), ("JSON", 0.85)])
def test_examples_can_be_sent_and_shown(kind, share):
    texts = sorted({row[side] for row in rows(f"pairs-{kind.lower()}") for side in ("old", "new")})
    sent, refused = 0, []
    for text in texts:
        try:
            parse(kind, text, [], True)
        except ValueError:
            continue
        for codec in codecs(kind, text, []).values():
            try:
                data = Budget(0).run(lambda: codec.write(read_exact(write_exact(codec.example()))))  # noqa: B023
            except ValueError as error:
                refused.append((text, str(error)))
                continue
            assert Budget(0).run(lambda: codec.write(codec.read(data, is_readable=True))) == data, text  # noqa: B023
            sent += 1
    assert sent >= max(share * (sent + len(refused)), 300), (sent, len(refused), refused[:8])
