"""The controller mutation quota, which limits how fast clients create and delete partitions (KIP-599).

In newer API versions, each topic over the quota gets an error. Requests in older versions are served in full, and the
client is throttled afterwards.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import apis, errors
from klamm.kproto.schema import ZERO_UUID

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.metadata.image.topics import TopicImage, TopicsImage

_STRICT_SINCE: Final = {apis.CREATE_TOPICS: 6, apis.CREATE_PARTITIONS: 3, apis.DELETE_TOPICS: 5}
_RESULTS: Final = {apis.CREATE_TOPICS: "topics", apis.CREATE_PARTITIONS: "results", apis.DELETE_TOPICS: "responses"}

Take = Callable[[int], bool]
"""A callback that charges a number of partitions to the quota, and returns False if the quota is exceeded."""


def is_strict(api_key: int, version: int) -> bool:
    """Return whether this API version supports the error THROTTLING_QUOTA_EXCEEDED."""
    return version >= _STRICT_SINCE[api_key]


def split(request: Message, topics: TopicsImage, default_count: int, take: Take) -> tuple[Message, Sequence[Any]]:
    """Return the request without the topics that `take` rejects, and the error results for those topics."""
    key = type(request).__schema__.key
    list_name = "topic_names" if getattr(request, "topic_names", None) else "topics"
    allowed, refused = [], []
    for element, known, count in _elements(key, getattr(request, list_name), topics, default_count):
        if count <= 0 or take(count):  # a request that changes no partitions fails for another reason
            allowed.append(element)
        else:
            refused.append(_result(key, element, known))
    if refused:
        request = copy.copy(request)
        setattr(request, list_name, allowed)
    return request, refused


def _elements(
    key: int, rows: Sequence[Any], topics: TopicsImage, default_count: int
) -> Iterator[tuple[Any, TopicImage | None, int]]:
    """Yield (requested topic, existing topic or None, number of partitions created or deleted)."""
    for row in rows:
        name = row if isinstance(row, str) else row.name
        known = topics.by_id.get(row.topic_id) if name is None else topics.by_name.get(name)
        existing = 0 if known is None else len(known.partitions)
        if key == apis.DELETE_TOPICS:
            yield row, known, existing
        elif key == apis.CREATE_PARTITIONS:
            yield row, known, row.count - existing if existing else 0
        else:
            count = len(row.assignments) or (row.num_partitions if row.num_partitions > 0 else default_count)
            yield row, known, 0 if existing else count


def _result(key: int, element: Any, known: TopicImage | None) -> Any:
    code = errors.THROTTLING_QUOTA_EXCEEDED
    name = element if isinstance(element, str) else element.name
    values: dict[str, Any] = {"name": name, "error_code": code, "error_message": None}
    if key == apis.CREATE_TOPICS:
        from klamm.kproto.messages.create_topics import CreateTopicsResponse

        return CreateTopicsResponse.CreatableTopicResult(**values)
    if key == apis.CREATE_PARTITIONS:
        from klamm.kproto.messages.create_partitions import CreatePartitionsResponse

        return CreatePartitionsResponse.CreatePartitionsTopicResult(**values)
    from klamm.kproto.messages.delete_topics import DeleteTopicsResponse

    values |= {"name": name or (known and known.name), "topic_id": known.topic_id if known else ZERO_UUID}
    return DeleteTopicsResponse.DeletableTopicResult(**values)


def add_results(response: Any, refused: Sequence[Any]) -> None:
    """Append the results of the refused topics to `response`, which has the results of the accepted topics."""
    name = _RESULTS[type(response).__schema__.key]
    setattr(response, name, [*getattr(response, name), *refused])
