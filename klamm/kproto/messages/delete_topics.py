"""DeleteTopics (API 20): delete topics by name or id."""

from __future__ import annotations

from klamm.kproto.schema import ZERO_UUID, Message, Struct, int16, int32, string, uuid, v


class DeleteTopicsRequest(Message, key=20, versions="1-6", flexible="4+"):
    """The topics to delete.

    Up to v5, they are listed in `topic_names`. From v6, they are listed in `topics`, each by name or by id (KIP-516).
    """

    topics: list[DeleteTopicState] = v("6+", default=[])
    topic_names: list[string] = v("0-5", default=[], ignorable=True)
    timeout_ms: int32

    class DeleteTopicState(Struct):
        name: string | None = None
        topic_id: uuid


class DeleteTopicsResponse(Message, key=20, versions="1-6", flexible="4+"):
    """An error code for each topic.

    v5 adds an error message (KIP-599). `name` is null if the client is not authorized to see the topic's name.
    """

    throttle_time_ms: int32 = v(default=0, ignorable=True)
    responses: list[DeletableTopicResult]

    class DeletableTopicResult(Struct):
        name: string | None = v(nullable="6+")
        topic_id: uuid = v("6+", default=ZERO_UUID, ignorable=True)
        error_code: int16
        error_message: string | None = v("5+", default=None, ignorable=True)
