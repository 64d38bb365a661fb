"""DeleteAcls v1-3: delete the ACLs that match filters. Brokers forward the request to the controller.

v2 is the first flexible version. v3 adds the User resource type (KIP-373).
"""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.messages.delete_acls import DeleteAclsRequest, DeleteAclsResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.runtime.reply import Reply
from klamm.server.broker import Broker
from klamm.server.handlers.create_acls import NO_AUTHORIZER, check_elements
from klamm.server.security.permissions import authorizer_of


def handle(broker: Broker, context: RequestContext, request: DeleteAclsRequest) -> Message | Reply[Message]:
    for rule in request.filters:
        check_elements(rule, rule.resource_type_filter, rule.pattern_type_filter)
    if authorizer_of(broker) is not None:
        return broker.metadata.submit(request)
    refused = DeleteAclsResponse.DeleteAclsFilterResult(
        error_code=errors.SECURITY_DISABLED, error_message=NO_AUTHORIZER, matching_acls=[]
    )
    return DeleteAclsResponse(filter_results=[refused] * len(request.filters))
