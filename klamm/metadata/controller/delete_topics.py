"""DeleteTopics: resolves the requested names and ids to topics, and reports the ones that are invalid."""

from __future__ import annotations

from collections import Counter

from klamm.kproto import errors
from klamm.kproto.errors import info
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from klamm.kproto.schema import ZERO_UUID, Message
from klamm.log.state_machine import Decision
from klamm.metadata.controller.topics import TopicControl
from klamm.metadata.image.topics import TopicsImage
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work, in_parts

_NAMES_PER_STEP = 1024
_TOPICS_PER_STEP = 64
Result = DeleteTopicsResponse.DeletableTopicResult


def decide(
    request: DeleteTopicsRequest, topics: TopicsImage, control: TopicControl
) -> Work[Decision[DeleteTopicsResponse, Message]]:
    """Delete the requested topics that are valid.

    The response has one result for each requested name or id. If a topic was requested by id and cannot be deleted, its
    result has no topic name.
    """
    results: list[Result] = []

    def add_result(name: str | None, topic_id: bytes, code: int, message: str | None = None) -> None:
        text = message if message is not None or code == errors.NONE else info(code).message
        results.append(Result(name=name, topic_id=topic_id, error_code=code, error_message=text))

    names: Counter[str] = Counter()
    for part in in_parts(request.topic_names, _NAMES_PER_STEP):
        names.update(part)
        yield
    ids: Counter[bytes] = Counter()
    for number, topic in enumerate(request.topics, 1):
        if not number % _TOPICS_PER_STEP:
            yield
        if topic.name is None and topic.topic_id == ZERO_UUID:
            add_result(None, ZERO_UUID, errors.INVALID_REQUEST, "Neither topic name nor id were specified.")
        elif topic.name is None:
            ids[topic.topic_id] += 1
        elif topic.topic_id == ZERO_UUID:
            names[topic.name] += 1
        else:
            message = "You may not specify both topic name and topic id."
            add_result(topic.name, topic.topic_id, errors.INVALID_REQUEST, message)
    selected: dict[bytes, str] = {}
    for number, (topic_id, count) in enumerate(ids.items(), 1):
        if not number % _TOPICS_PER_STEP:
            yield
        if count > 1:
            add_result(None, topic_id, errors.INVALID_REQUEST, "Duplicate topic id.")
        elif (known := topics.by_id.get(topic_id)) is None:
            add_result(None, topic_id, errors.UNKNOWN_TOPIC_ID)
        else:
            selected[topic_id] = known.name
    for number, (name, count) in enumerate(names.items(), 1):
        if not number % _TOPICS_PER_STEP:
            yield
        image = topics.by_name.get(name)
        if count > 1:
            add_result(name, ZERO_UUID, errors.INVALID_REQUEST, "Duplicate topic name.")
        elif image is None:
            add_result(name, ZERO_UUID, errors.UNKNOWN_TOPIC_OR_PARTITION)
        elif image.topic_id in ids:
            selected.pop(image.topic_id, None)
            message = "The provided topic name maps to an ID that was already supplied."
            add_result(name, image.topic_id, errors.INVALID_REQUEST, message)
        else:
            selected[image.topic_id] = name
    decision = control.delete_topics(selected)
    assert not isinstance(decision.response, Reply)
    for number, (topic_id, code) in enumerate(decision.response.items(), 1):
        if not number % _TOPICS_PER_STEP:
            yield
        add_result(selected[topic_id], topic_id, code)
    return Decision(DeleteTopicsResponse(throttle_time_ms=0, responses=results), decision.records)
