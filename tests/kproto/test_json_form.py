"""Invalid values in the JSON form of a message raise a ProtocolError that names the field."""

import pytest

from klamm.kproto.errors import ProtocolError
from klamm.kproto.formats.metadata_records import ClientQuotaRecord, RemoveTopicRecord
from klamm.kproto.json_form import from_json


@pytest.mark.parametrize("topic_id", [5, True, [], {}, "short"])
def test_an_invalid_uuid_is_rejected(topic_id: object) -> None:
    with pytest.raises(ProtocolError, match="topic_id"):
        from_json(RemoveTopicRecord, {"topicId": topic_id}, 0, True)


def test_a_number_too_large_for_a_float_is_rejected() -> None:
    with pytest.raises(ProtocolError, match="value"):
        from_json(ClientQuotaRecord, {"entity": [], "key": "k", "value": 10**400, "remove": False}, 0, True)
