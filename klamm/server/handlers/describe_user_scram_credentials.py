"""DescribeUserScramCredentials v0 (KIP-554): list users' SCRAM mechanisms, from this broker's metadata image.

`kafka-configs --describe --entity-type users` requests them together with the quotas.
"""

from __future__ import annotations

from collections import Counter

from klamm.kproto import errors
from klamm.kproto.messages.describe_user_scram_credentials import (
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Pace, Work, in_parts
from klamm.server.broker import Broker

_NAMES_PER_STEP = 1024
Result = DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult


def handle(
    broker: Broker, context: RequestContext, request: DescribeUserScramCredentialsRequest
) -> Work[DescribeUserScramCredentialsResponse]:
    known: dict[str, list[Result.CredentialInfo]] = {}
    for (_, user), record in sorted(broker.metadata.image.scram_credentials.items()):
        info = Result.CredentialInfo(mechanism=record.mechanism, iterations=record.iterations)
        known.setdefault(user, []).append(info)
    requested: Counter[str] = Counter()
    for part in in_parts((user.name for user in request.users or ()), _NAMES_PER_STEP):
        requested.update(part)
        yield
    results, pace = [], Pace(64)
    for name in requested or dict.fromkeys(name for _, name in broker.metadata.image.scram_credentials):
        if pace.is_over():
            yield
        result = Result(user=name, error_code=errors.NONE, error_message="", credential_infos=[])
        if requested[name] > 1:
            result.error_code = errors.DUPLICATE_RESOURCE
            what = "Cannot describe SCRAM credentials for the same user twice in a single request"
            result.error_message = f"{what}: {name}"
        elif name in known:
            result.credential_infos = known[name]
        else:
            result.error_code = errors.RESOURCE_NOT_FOUND
            result.error_message = f"Attempt to describe a user credential that does not exist: {name}"
        results.append(result)
    return DescribeUserScramCredentialsResponse(error_code=errors.NONE, error_message="", results=results)
