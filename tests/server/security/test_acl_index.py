"""Authorization decisions from ACLs."""

from __future__ import annotations

import itertools
import random

import pytest

from klamm.kproto.formats.metadata_records import AccessControlEntryRecord
from klamm.kproto.request import RequestContext
from klamm.metadata.image.acls import ALL, ALLOW, DENY, LITERAL, PREFIXED
from klamm.server.security.acl_index import AclIndex
from klamm.server.security.permissions import Operation, Resource, ResourceType
from klamm.server.security.standard_authorizer import StandardAuthorizer

ALICE, HOST = "User:alice", "10.0.0.1"


def acl(
    name: str,
    operation: int,
    permission: int = ALLOW,
    *,
    pattern: int = LITERAL,
    principal: str = ALICE,
    host: str = "*",
    type: ResourceType = ResourceType.TOPIC,
) -> AccessControlEntryRecord:
    return AccessControlEntryRecord(
        id=bytes(16), resource_type=type, resource_name=name, pattern_type=pattern, principal=principal, host=host,
        operation=operation, permission_type=permission,
    )  # fmt: skip


def decide(*acls: AccessControlEntryRecord, operation: Operation = Operation.READ, name: str = "orders") -> bool | None:
    return AclIndex(acls).decide(ALICE, HOST, operation, Resource(ResourceType.TOPIC, name))


@pytest.mark.parametrize(
    "rule",
    [
        acl("orders", Operation.READ),
        acl("orders", ALL),
        acl("*", Operation.READ),
        acl("ord", Operation.READ, pattern=PREFIXED),
        acl("orders", Operation.READ, pattern=PREFIXED),
        acl("orders", Operation.READ, principal="User:*"),
        acl("orders", Operation.READ, host=HOST),
    ],
)
def test_rules_that_apply(rule: AccessControlEntryRecord) -> None:
    assert decide(rule) is True
    denial = acl(rule.resource_name, rule.operation, DENY, pattern=rule.pattern_type)
    assert decide(rule, denial) is False
    assert decide(denial, rule) is False


@pytest.mark.parametrize(
    "rule",
    [
        acl("orders", Operation.WRITE),
        acl("orders", Operation.READ, principal="User:bob"),
        acl("orders", Operation.READ, principal="Group:alice"),
        acl("orders", Operation.READ, host="10.0.0.2"),
    ],
)
def test_rules_for_others(rule: AccessControlEntryRecord) -> None:
    assert decide(rule) is False


@pytest.mark.parametrize(
    "rule",
    [
        acl("order", Operation.READ),
        acl("ordersX", Operation.READ, pattern=PREFIXED),
        acl("*", Operation.READ, pattern=PREFIXED),
        acl("orders", Operation.READ, type=ResourceType.GROUP),
    ],
)
def test_rules_about_other_resources(rule: AccessControlEntryRecord) -> None:
    assert decide(rule) is None


@pytest.mark.parametrize("operation", [Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER])
def test_describe_is_implied_by_what_is_allowed(operation: Operation) -> None:
    assert decide(acl("orders", operation), operation=Operation.DESCRIBE) is True
    both = acl("orders", operation, DENY), acl("orders", Operation.DESCRIBE)
    assert decide(*both, operation=Operation.DESCRIBE) is True


def test_describe_configs_is_implied_by_alter_configs() -> None:
    assert decide(acl("orders", Operation.ALTER_CONFIGS), operation=Operation.DESCRIBE_CONFIGS) is True
    assert decide(acl("orders", Operation.ALTER), operation=Operation.DESCRIBE_CONFIGS) is False


@pytest.mark.parametrize(
    ("acls", "expected"),
    [
        ([], False),
        ([acl("a", Operation.WRITE)], True),
        ([acl("a", Operation.READ)], False),
        ([acl("a", Operation.WRITE), acl("a", Operation.WRITE, DENY)], False),
        ([acl("ab", Operation.WRITE), acl("a", Operation.WRITE, DENY, pattern=PREFIXED)], False),
        ([acl("ab", Operation.WRITE, pattern=PREFIXED), acl("abc", Operation.WRITE, DENY, pattern=PREFIXED)], True),
        ([acl("*", Operation.WRITE), acl("a", Operation.WRITE, DENY)], True),
        ([acl("a", Operation.WRITE), acl("*", Operation.WRITE, DENY)], False),
        ([acl("a", Operation.WRITE, principal="User:bob")], False),
    ],
)
def test_any_resource(acls: list[AccessControlEntryRecord], expected: bool) -> None:
    assert AclIndex(acls).allows_any(ALICE, HOST, Operation.WRITE, ResourceType.TOPIC) is expected


def test_java_writes_ipv6_addresses_in_full() -> None:
    index = AclIndex([acl("orders", ALL), acl("orders", ALL, DENY, host="0:0:0:0:0:0:0:1")])
    assert index.decide(ALICE, "::1", Operation.READ, Resource(ResourceType.TOPIC, "orders")) is False


def test_changed_rules_are_applied_one_by_one() -> None:
    """Rebuilding the index for thousands of ACLs would block the event loop."""
    rules = {
        number.to_bytes(16, "big"): acl(f"t{number}", ALL, pattern=LITERAL if number % 2 else PREFIXED)
        for number in range(1000)
    }
    current, context = rules, RequestContext(0, 0, None, HOST, "PLAINTEXT", 1, ALICE)
    authorizer = StandardAuthorizer(lambda: current, (), allows_without_rules=True)

    def is_allowed(name: str) -> bool:
        return not authorizer.refused(context, Operation.WRITE, [Resource(ResourceType.TOPIC, name)])

    assert is_allowed("t1") and authorizer.is_allowed_on_any(context, Operation.WRITE, ResourceType.TOPIC)
    with pytest.MonkeyPatch.context() as patch:
        changed: list[str] = []
        for name, change in (("add", AclIndex.add), ("remove", AclIndex.remove)):
            patch.setattr(
                AclIndex,
                name,
                lambda index, acl, change=change: (changed.append(acl.resource_name), change(index, acl)),
            )
        current = {**rules, b"new": acl("t1", ALL, DENY)}
        del current[(1).to_bytes(16, "big")], current[(3).to_bytes(16, "big")]
        assert not is_allowed("t1")
        assert is_allowed("t3"), "no rule is about it"
        assert len(changed) <= 4
    current = {}
    assert is_allowed("t1")


def test_decisions_follow_each_change_of_the_rules() -> None:
    """Compares an authorizer with warm caches against Kafka's documented rules, applied to all ACLs each time."""
    chance, current = random.Random(1), {}
    kinds, names = (ResourceType.TOPIC, ResourceType.GROUP), ("a", "ab", "abc", "b")
    authorizer = StandardAuthorizer(lambda: current, ())

    def is_allowed(user, operation, kind, name):
        about = [
            rule.permission_type
            for rule in current.values()
            if (rule.resource_type, rule.principal in (user, "User:*"), rule.operation in (operation, ALL))
            == (kind, True, True)
            if (
                rule.resource_name in (name, "*")
                if rule.pattern_type == LITERAL
                else name.startswith(rule.resource_name)
            )
        ]
        return ALLOW in about and DENY not in about

    for step in range(400):
        current = dict(current)
        if len(current) > chance.randrange(7):
            del current[chance.choice(list(current))]
        else:
            name = chance.choice((*names, "*"))
            current[step] = acl(
                name, chance.choice((Operation.READ, Operation.WRITE, ALL)), chance.choice((ALLOW, ALLOW, DENY)),
                pattern=LITERAL if name == "*" else chance.choice((LITERAL, PREFIXED)),
                principal=chance.choice((ALICE, "User:bob", "User:*")), type=chance.choice(kinds),
            )  # fmt: skip
        for user, kind in itertools.product((ALICE, "User:bob"), kinds):
            context = RequestContext(0, 0, None, HOST, "PLAINTEXT", 1, user)
            refused = authorizer.refused(context, Operation.WRITE, [Resource(kind, name) for name in names])
            assert [each.name for each in refused] == [
                n for n in names if not is_allowed(user, Operation.WRITE, kind, n)
            ]
            possible = [name + rest for name in ("", *names) for rest in ("", "?") if name + rest]
            expected = any(is_allowed(user, Operation.WRITE, kind, name) for name in possible)
            assert authorizer.is_allowed_on_any(context, Operation.WRITE, kind) is expected, (step, current)


def test_without_rules_the_default_also_counts_for_any_resource() -> None:
    context = RequestContext(0, 0, None, HOST, "PLAINTEXT", 1, ALICE)
    for default in (False, True):
        authorizer = StandardAuthorizer(dict, (), allows_without_rules=default)
        assert authorizer.is_allowed_on_any(context, Operation.WRITE, ResourceType.TOPIC) is default


@pytest.mark.parametrize(
    ("addresses", "inside", "outside"),
    [
        ("10.0.0.0/8", ["10.0.0.0", "10.255.255.255"], ["11.0.0.0", "::a00:1", ""]),
        ("010.1.2.3/08", ["10.0.0.1"], ["8.0.0.1"]),
        ("10.0.0.1/32", ["10.0.0.1"], ["10.0.0.0"]),
        ("0.0.0.0/0", ["192.168.0.1"], ["::1"]),
        ("2001:db8::1/32", ["2001:db8:ffff::5"], ["2001:db9::", "32.1.13.184"]),
        ("::/0", ["::1", "2001:db8::"], ["10.0.0.1"]),
        ("[::11/128", [], ["::1", "::11"]),
        ("1::1]/128", [], ["::1", "1::1"]),
        ("[::1]/128", ["::1"], ["::2"]),
        ("fe80::1%1/+64", ["fe80::2"], ["fe81::2"]),
        ("10.0.0.0/33", [], ["10.0.0.0"]),
    ],
)
def test_ranges_of_addresses(addresses, inside, outside):
    orders = Resource(ResourceType.TOPIC, "orders")
    allowed = AclIndex([acl("orders", ALL, host=addresses)])
    denied = AclIndex([acl("orders", ALL), acl("*", ALL, DENY, host=addresses)])
    for host in (*inside, *outside):
        assert allowed.decide(ALICE, host, Operation.READ, orders) is (host in inside)
        assert denied.decide(ALICE, host, Operation.READ, orders) is (host in outside)
        assert allowed.decide("User:bob", host, Operation.READ, orders) is False
