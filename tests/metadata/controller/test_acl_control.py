"""CreateAcls and DeleteAcls on the controller: invalid ACLs, repeated ones, and the limit of a request."""

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_acls import CreateAclsRequest
from klamm.kproto.messages.delete_acls import DeleteAclsRequest
from klamm.metadata.controller.acls import AclControl
from klamm.metadata.image.image import EMPTY, MetadataDelta
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.steps import run_to_completion
from tests.server.handlers.acl_examples import FILTER, RULE


class Controller:
    def __init__(self):
        self.image = EMPTY
        self._control = AclControl(lambda: self.image, SeededEntropy(1))

    def create(self, *changes):
        creations = [CreateAclsRequest.AclCreation(**RULE | change) for change in changes]
        return self._apply(self._control.create(CreateAclsRequest(creations=creations))).results

    def delete_all(self):
        self._apply(self._control.delete(DeleteAclsRequest(filters=[DeleteAclsRequest.DeleteAclsFilter(**FILTER)])))

    def _apply(self, work):
        decision, delta = run_to_completion(work), MetadataDelta(self.image)
        for record in decision.records:
            delta.apply(record)
        self.image = delta.build(0, 0)
        return decision.response


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"resource_type": 4}, "The only valid name for the CLUSTER resource is kafka-cluster"),
        ({"resource_name": ""}, "Invalid empty resource name"),
        ({"resource_type": 1}, "Invalid resourceType ANY"),
        ({"resource_pattern_type": 2}, "Invalid patternType MATCH"),
        ({"operation": 1}, "Invalid operation ANY"),
        ({"permission_type": 1}, "Invalid permissionType ANY"),
        ({"principal": "alice"}, "Could not parse principal from `alice`"),
        ({"host": ""}, "Host pattern cannot be null or empty"),
    ],
)
def test_an_invalid_acl_is_refused_alone(change, message):
    controller = Controller()
    refused, created = controller.create(change, {"resource_type": 4, "resource_name": "kafka-cluster"})
    assert (refused.error_code, created.error_code) == (errors.INVALID_REQUEST, errors.NONE)
    assert refused.error_message.startswith(message)
    assert [acl.resource_name for acl in controller.image.acls.values()] == ["kafka-cluster"]


def test_an_acl_exists_once_and_can_be_created_again_after_its_deletion():
    controller = Controller()
    for _ in range(2):
        for _ in range(3):
            controller.create({})
            assert len(controller.image.acls) == 1
        controller.delete_all()
        assert not controller.image.acls


def test_a_request_changes_a_limited_number(monkeypatch):
    monkeypatch.setattr("klamm.metadata.controller.acls.RECORDS_MAX", 2)
    controller, acls = Controller(), [{"resource_name": name} for name in "abc"]
    with pytest.raises(KafkaError, match="Cannot create more than 2"):
        controller.create(*acls)
    controller.create(*acls[:2])
    controller.delete_all()
    for acl in acls:
        controller.create(acl)
    with pytest.raises(KafkaError, match="Cannot remove more than 2"):
        controller.delete_all()
