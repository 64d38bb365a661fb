"""CreateAcls and DeleteAcls. Each ACL and each filter gets its own error code."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import AccessControlEntryRecord, RemoveAccessControlEntryRecord
from klamm.kproto.messages.create_acls import CreateAclsRequest, CreateAclsResponse
from klamm.kproto.messages.delete_acls import DeleteAclsRequest, DeleteAclsResponse
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.features import is_acl_address_range_supported
from klamm.metadata.image.acls import ALLOW, ANY, DENY, LITERAL, MATCH, PREFIXED, AclFilter
from klamm.metadata.image.image import MetadataImage
from klamm.runtime.entropy import Entropy
from klamm.runtime.steps import Pace, Work

CLUSTER_TYPE: Final = 4
CLUSTER_NAME: Final = "kafka-cluster"
RECORDS_MAX: Final = 10_000
"""The maximum number of ACLs that one request may create or delete, as in Kafka."""
_RULES_PER_STEP: Final = 256
_TYPE_MAX: Final = 7
_OPERATION_MAX: Final = 15
_FILTERS_ONLY: Final = {ANY: "ANY", MATCH: "MATCH"}

Rule = tuple[int, str, int, str, str, int, int]
"""The fields of an ACL without its id, for detecting duplicates."""


def rule_of(row: AccessControlEntryRecord) -> Rule:
    return (
        row.resource_type,
        row.resource_name,
        row.pattern_type,
        row.principal,
        row.host,
        row.operation,
        row.permission_type,
    )


class AclControl:
    def __init__(self, state: Callable[[], MetadataImage], entropy: Entropy) -> None:
        self._state, self._entropy = state, entropy
        self._cached_acls: Mapping[bytes, AccessControlEntryRecord] | None = None
        self._cached_rules: set[Rule] = set()

    def create(self, request: CreateAclsRequest) -> Work[Decision[CreateAclsResponse, Message]]:
        """Create ACLs, skipping those that already exist. Raises KafkaError if there are too many."""
        known = yield from self._rules()
        added: dict[Rule, Message] = {}
        results, pace = [], Pace(_RULES_PER_STEP)
        for row in request.creations:
            if pace.is_over():
                yield
            result = CreateAclsResponse.AclCreationResult(error_code=errors.NONE, error_message="")
            results.append(result)
            reason = _invalid(row)
            if reason is not None:
                result.error_code, result.error_message = errors.INVALID_REQUEST, reason
                continue
            if "/" in row.host and (refusal := self._refused_range(row.host)) is not None:
                result.error_code, result.error_message = refusal
                continue
            record = AccessControlEntryRecord(
                id=self._entropy.uuid(),
                resource_type=row.resource_type,
                resource_name=row.resource_name,
                pattern_type=row.resource_pattern_type,
                principal=row.principal,
                host=row.host,
                operation=row.operation,
                permission_type=row.permission_type,
            )
            rule = rule_of(record)
            if rule not in known:
                added.setdefault(rule, record)
        if len(added) > RECORDS_MAX:
            raise KafkaError(errors.POLICY_VIOLATION, f"Cannot create more than {RECORDS_MAX} ACLs with one request")
        return Decision(CreateAclsResponse(results=results), list(added.values()))

    def delete(self, request: DeleteAclsRequest) -> Work[Decision[DeleteAclsResponse, Message]]:
        """Delete the ACLs that match any filter. Raises KafkaError if there are too many."""
        acls = self._state().acls
        removed: dict[bytes, Message] = {}
        results, pace = [], Pace(_RULES_PER_STEP)
        result_class = DeleteAclsResponse.DeleteAclsFilterResult
        for row in request.filters:
            wanted = AclFilter(
                row.resource_type_filter,
                row.resource_name_filter,
                row.pattern_type_filter,
                row.principal_filter,
                row.host_filter,
                row.operation,
                row.permission_type,
            )
            matching = []
            for acl_id, acl in acls.items():
                if pace.is_over():
                    yield
                if wanted.matches(acl):
                    matching.append(_deleted(acl))
                    removed[acl_id] = RemoveAccessControlEntryRecord(id=acl_id)
            if len(removed) > RECORDS_MAX:
                raise KafkaError(
                    errors.POLICY_VIOLATION, f"Cannot remove more than {RECORDS_MAX} acls in a single delete operation."
                )
            results.append(result_class(error_code=errors.NONE, error_message=None, matching_acls=matching))
        return Decision(DeleteAclsResponse(filter_results=results), list(removed.values()))

    def _refused_range(self, host: str) -> tuple[int, str] | None:
        """Return (error code, message) if a CIDR host pattern is invalid or unsupported, or else None."""
        from klamm.metadata.image.address_ranges import parse_range

        if not is_acl_address_range_supported(self._state().metadata_version):
            needed = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher."
            return errors.UNSUPPORTED_VERSION, needed
        try:
            parse_range(host)
        except ValueError as error:
            return errors.INVALID_REQUEST, f"Invalid CIDR notation '{host}': {error}"
        return None

    def _rules(self) -> Work[set[Rule]]:
        """Return the set of existing ACLs, cached until they change."""
        acls = self._state().acls
        if self._cached_acls is not acls:
            rules, pace = set(), Pace(_RULES_PER_STEP)
            for acl in acls.values():
                if pace.is_over():
                    yield
                rules.add(rule_of(acl))
            self._cached_acls, self._cached_rules = acls, rules
        return self._cached_rules


def _invalid(row: CreateAclsRequest.AclCreation) -> str | None:
    """Return why an ACL is invalid, or None."""
    if row.resource_type == CLUSTER_TYPE and row.resource_name != CLUSTER_NAME:
        return f"The only valid name for the CLUSTER resource is {CLUSTER_NAME}"
    if not row.resource_name:
        return "Invalid empty resource name"
    for field, value, lowest, highest in (
        ("resourceType", row.resource_type, ANY + 1, _TYPE_MAX),
        ("patternType", row.resource_pattern_type, LITERAL, PREFIXED),
        ("operation", row.operation, ANY + 1, _OPERATION_MAX),
        ("permissionType", row.permission_type, DENY, ALLOW),
    ):
        if not lowest <= value <= highest:
            return f"Invalid {field} {_FILTERS_ONLY[value] if 0 < value < lowest else 'UNKNOWN'}"
    if ":" not in row.principal:
        missing = "no colon is present separating the principal type from the principal name"
        return f"Could not parse principal from `{row.principal}` ({missing})"
    if not row.host:
        return "Host pattern cannot be null or empty"
    return None


def _deleted(acl: AccessControlEntryRecord) -> DeleteAclsResponse.DeleteAclsFilterResult.DeleteAclsMatchingAcl:
    return DeleteAclsResponse.DeleteAclsFilterResult.DeleteAclsMatchingAcl(
        error_code=errors.NONE,
        error_message=None,
        resource_type=acl.resource_type,
        resource_name=acl.resource_name,
        pattern_type=acl.pattern_type,
        principal=acl.principal,
        host=acl.host,
        operation=acl.operation,
        permission_type=acl.permission_type,
    )
