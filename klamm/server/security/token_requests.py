"""Shared code of the delegation token handlers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import ANONYMOUS
from klamm.runtime.reply import Reply
from klamm.server.security.permissions import Resource, authorizer_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.log.state_machine import Decision
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.security.permissions import Operation, ResourceType

NO_TIME: Final = -1


def may_use_tokens(context: RequestContext) -> bool:
    """Return whether the client may manage delegation tokens.

    The client must be authenticated, and must not have used a delegation token to authenticate.
    """
    return context.principal != ANONYMOUS and not context.is_token


def change_expiry(
    broker: Broker, context: RequestContext, decide: Callable[[int], Decision[int, Message]]
) -> Work[tuple[int, int]]:
    """Renew or expire a token on the controller, and return (error code, new expiry time).

    The callback `decide` gets the current time, and returns the controller's decision about the token.
    """
    if not may_use_tokens(context):
        return errors.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, NO_TIME
    now_ms = broker.clock.time_ms()
    try:
        done = broker.metadata.execute(lambda: decide(now_ms))
        return errors.NONE, (yield done) if isinstance(done, Reply) else done
    except KafkaError as error:
        if error.code == errors.NOT_CONTROLLER:
            raise
        return error.code, 0


def is_allowed(broker: Broker, context: RequestContext, operation: Operation, kind: ResourceType, name: str) -> bool:
    """Return whether the ACLs allow the client an operation on a token or user resource."""
    authorizer = authorizer_of(broker)
    return authorizer is None or not authorizer.refused(context, operation, (Resource(kind, name),))


def split_principal(principal: str) -> tuple[str, str]:
    """Split a principal into its type and name."""
    kind, _, name = principal.partition(":")
    return kind, name
