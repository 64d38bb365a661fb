"""Topics that a client may not see: descriptions of groups must not name them."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import TypeAlias

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import RequestContext

HiddenTopics: TypeAlias = Callable[[RequestContext, Collection[str]], Collection[str]]
"""The topics among those given that a client may not see."""


def check_visible(hidden_topics: HiddenTopics, context: RequestContext, topics: Collection[str]) -> None:
    """Raises TOPIC_AUTHORIZATION_FAILED if the client may not see one of the topics in a description."""
    if topics and hidden_topics(context, topics):
        message = "The group has described topic(s) that the client is not authorized to describe."
        raise KafkaError(errors.TOPIC_AUTHORIZATION_FAILED, message)
