"""Split requests: the handler sees a few elements at a time, and the client gets one response."""

from __future__ import annotations

from functools import partial
from types import SimpleNamespace
from typing import Any

from klamm.kproto import apis, errors
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest, DeleteGroupsResponse
from klamm.kproto.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply
from klamm.runtime.steps import run_to_completion
from klamm.server.network.responses import encode_long_response
from klamm.server.network.routes import find_route
from klamm.server.network.split_requests import ELEMENTS_PER_STEP, handle_in_chunks


class Handler:
    """Replaces an API's handler, and records the requests that it gets."""

    def __init__(self, key: int, respond: Any) -> None:
        route = find_route(key, apis.BROKER)
        assert route is not None
        self.api = route.api
        self.route: Any = SimpleNamespace(
            api=route.api, row=route.row, handle=self._handle, tagged_from=route.tagged_from, response=route.response
        )
        self.requests: list[Any] = []
        self.respond = respond

    def _handle(self, broker: object, context: RequestContext, request: Any) -> Any:
        self.requests.append(request)
        return self.respond(request)

    def ask(self, request: Any, is_wanted: Any = lambda: True) -> Any:
        version = self.api.high
        context = RequestContext(self.api.key, version, None, "", "", 1)
        handle = partial(self._handle, None, context)
        response = run_to_completion(handle_in_chunks(self.route, version, request, handle, is_wanted))
        if response is None:
            return None
        chunks = run_to_completion(encode_long_response(response, self.route, version, 1, request))
        return self.route.response.decode(b"".join(chunks)[9:], version)


def deleted(request: DeleteGroupsRequest) -> DeleteGroupsResponse:
    row = DeleteGroupsResponse.DeletableGroupResult
    return DeleteGroupsResponse(
        throttle_time_ms=5, results=[row(group_id=name, error_code=0) for name in request.groups_names]
    )


def test_the_results_are_joined_in_order() -> None:
    names = [f"g{i}" for i in range(3 * ELEMENTS_PER_STEP + 1)]
    handler = Handler(apis.DELETE_GROUPS, deleted)
    response = handler.ask(DeleteGroupsRequest(groups_names=names))
    assert [len(request.groups_names) for request in handler.requests] == [ELEMENTS_PER_STEP] * 3 + [1]
    assert [row.group_id for row in response.results] == names
    assert response.throttle_time_ms == 5


def test_what_counts_once_is_handled_once() -> None:
    handler = Handler(apis.DELETE_GROUPS, deleted)
    response = handler.ask(DeleteGroupsRequest(groups_names=["a", "b"] * 10_000))
    assert [row.group_id for row in response.results] == ["a", "b"]
    assert len(handler.requests) == 1


def test_replies_are_waited_for() -> None:
    def later(request: DeleteGroupsRequest) -> Reply[DeleteGroupsResponse]:
        reply: Reply[DeleteGroupsResponse] = Reply()
        reply.resolve(deleted(request))
        return reply

    names = [f"g{i}" for i in range(100)]
    response = Handler(apis.DELETE_GROUPS, later).ask(DeleteGroupsRequest(groups_names=names))
    assert len(response.results) == 100


def test_an_error_of_the_whole_is_the_response() -> None:
    members = [LeaveGroupRequest.MemberIdentity(member_id=str(i)) for i in range(100)]
    refused = LeaveGroupResponse(error_code=errors.NOT_COORDINATOR, members=[])
    handler = Handler(apis.LEAVE_GROUP, lambda _: refused)
    assert handler.ask(LeaveGroupRequest(group_id="g", members=members)) == refused
    assert len(handler.requests) == 1


def test_nothing_more_is_done_for_a_client_that_has_gone() -> None:
    handler = Handler(apis.DELETE_GROUPS, deleted)
    names = [f"g{i}" for i in range(1000)]
    assert handler.ask(DeleteGroupsRequest(groups_names=names), lambda: len(handler.requests) < 2) is None
    assert len(handler.requests) == 2
