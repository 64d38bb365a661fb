"""CreateAcls v1-3: add ACLs. Brokers forward the request to the controller.

v2 is the first flexible version. v3 adds the User resource type (KIP-373).
"""

from __future__ import annotations

from typing import Final, Protocol

from klamm.kproto import errors
from klamm.kproto.errors import ProtocolError
from klamm.kproto.messages.create_acls import CreateAclsRequest, CreateAclsResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.metadata.image.acls import UNKNOWN
from klamm.runtime.reply import Reply
from klamm.server.broker import Broker
from klamm.server.security.permissions import authorizer_of

NO_AUTHORIZER: Final = "No Authorizer is configured."


class _Access(Protocol):
    operation: int
    permission_type: int


def check_elements(access: _Access, resource_type: int, pattern_type: int) -> None:
    """Raise ProtocolError, which closes the connection, for an ACL or filter that Kafka cannot parse."""
    if UNKNOWN in (resource_type, pattern_type, access.operation, access.permission_type):
        raise ProtocolError("an ACL or ACL filter contains an UNKNOWN element")


def handle(broker: Broker, context: RequestContext, request: CreateAclsRequest) -> Message | Reply[Message]:
    for rule in request.creations:
        check_elements(rule, rule.resource_type, rule.resource_pattern_type)
    if authorizer_of(broker) is not None:
        return broker.metadata.submit(request)
    refused = CreateAclsResponse.AclCreationResult(error_code=errors.SECURITY_DISABLED, error_message=NO_AUTHORIZER)
    return CreateAclsResponse(results=[refused] * len(request.creations))
