"""What an error that a client has got means, and what fixes it. Advice must hold for every occurrence of its error."""

from __future__ import annotations

from typing import Final

from klamm.server.network.rejections import Problem

_SETTINGS: Final = "The cluster's client settings have the right values."
_CLIENT_LOG: Final = (
    "klamm cannot see why, so read the client's own error. Some clients close without a TLS alert if they do not trust "
    "the certificate, or if its names lack the host that they have connected to."
)
_PROTOCOL: Final = f"Correct the client's security.protocol, or the scheme of its URL. {_SETTINGS}"
FOR_EXPIRED_CERTIFICATE: Final = (
    "The server needs a valid certificate. After rotate_certificates, recover provides one."
)
FOR_PROBLEM: Final = {
    Problem.UNEXPECTED_TLS: _PROTOCOL,
    Problem.MISSING_TLS: _PROTOCOL,
    Problem.HTTP: "Give that client the URL of the Schema Registry or REST API, not the bootstrap servers.",
    Problem.KAFKA: "Give that client the bootstrap servers, not the address of an HTTP service.",
    Problem.SERVER_CERTIFICATE: "The client must trust the cluster's CA, and connect to a host that the "
    "certificate names.",
    Problem.NO_CERTIFICATE: "Give the client a key, and a certificate from a CA that the broker trusts.",
    Problem.CLIENT_CERTIFICATE: "Check the client's certificate, and the broker's trust store.",
    Problem.HANDSHAKE: "The client's own error may say more.",
    Problem.HANDSHAKE_CLOSED: _CLIENT_LOG,
    Problem.UNUSED: _CLIENT_LOG,
    Problem.NO_LOGIN: f"Set security.protocol to SASL_PLAINTEXT or SASL_SSL, and give the client a login. {_SETTINGS}",
    Problem.MECHANISM: "Correct the client's sasl.mechanism.",
    Problem.LOGIN: "Correct the credentials with which the client authenticates.",
    Problem.LOGIN_CLOSED: "klamm cannot see why, so read the client's own error.",
    Problem.SESSION_EXPIRED: "The client has not come back since.",
    Problem.TOO_LARGE: "Send smaller records or batches, or raise socket.request.max.bytes.",
    Problem.LIMIT: "Close the clients that are no longer needed, or raise that limit.",
    Problem.IDLE: "The client has not come back since.",
}

_FENCED: Final = "A newer producer has the same transactional.id, or the transaction has timed out."
_NOT_A_MEMBER: Final = (
    "The consumer is not a current member of the group: it has left or was removed, the group has rebalanced, or it "
    "commits for a group that it has not joined."
)
AFTER_LEAVING: Final = (
    "The usual reason is that the time between two polls has exceeded max.poll.interval.ms: poll more often, or raise "
    "that setting."
)
_STATIC: Final = "Another consumer has the same group.instance.id."
_REPLICAS: Final = "The partition has fewer in-sync replicas than min.insync.replicas."
_TOO_LARGE: Final = "The batch is too large: see the topic's max.message.bytes and segment.bytes."
FOR_ERROR: Final = {
    "TOPIC_AUTHORIZATION_FAILED": "The ACLs do not allow that. On a topic, producers need WRITE, consumers need READ, "
    "and automatic creation needs CREATE.",
    "GROUP_AUTHORIZATION_FAILED": "The ACLs do not allow that. A consumer needs READ on its group.",
    "TRANSACTIONAL_ID_AUTHORIZATION_FAILED": "The ACLs do not allow that. A producer needs WRITE on its "
    "transactional id.",
    "CLUSTER_AUTHORIZATION_FAILED": "The ACLs do not allow that operation on the cluster.",
    "InitProducerId: CLUSTER_AUTHORIZATION_FAILED": "The ACLs do not allow that. An idempotent producer needs WRITE on "
    "a topic.",
    "SECURITY_DISABLED": "The cluster has no authorizer: add acl to its option secure.",
    "SASL_AUTHENTICATION_FAILED": f"The login was refused. {FOR_PROBLEM[Problem.LOGIN]}",
    "UNSUPPORTED_SASL_MECHANISM": FOR_PROBLEM[Problem.MECHANISM],
    "SaslHandshake: ILLEGAL_SASL_STATE": "The client tries to log in, but the listener does not expect a SASL login. "
    f"{_PROTOCOL}",
    "MESSAGE_TOO_LARGE": _TOO_LARGE,
    "RECORD_LIST_TOO_LARGE": _TOO_LARGE,
    "INVALID_TIMESTAMP": "Timestamps are in milliseconds; see the topic's message.timestamp.after.max.ms and "
    "message.timestamp.before.max.ms.",
    "INVALID_REQUIRED_ACKS": "Set acks to 0, 1 or all.",
    "INVALID_TOPIC_EXCEPTION": "The topic is internal, or its name is not valid: a name has up to 249 ASCII letters, "
    "digits, dots, underscores and hyphens.",
    "UNKNOWN_TOPIC_OR_PARTITION": "The topic does not exist, or has fewer partitions.",
    "NOT_ENOUGH_REPLICAS": _REPLICAS,
    "NOT_ENOUGH_REPLICAS_AFTER_APPEND": _REPLICAS,
    "INVALID_REPLICATION_FACTOR": "The replication factor must be between 1 and the number of running brokers.",
    "COORDINATOR_NOT_AVAILABLE": "The coordinator's internal topic is not available. Usually the coordinator is cut "
    "off from its followers, or the topic needs as many running brokers as offsets.topic.replication.factor or "
    "transaction.state.log.replication.factor says.",
    "PRODUCER_FENCED": _FENCED,
    "INVALID_PRODUCER_EPOCH": _FENCED,
    "INVALID_TRANSACTION_TIMEOUT": "The producer's transaction.timeout.ms must not exceed the broker's "
    "transaction.max.timeout.ms.",
    "INVALID_SESSION_TIMEOUT": "The consumer's session.timeout.ms must be between the broker's "
    "group.min.session.timeout.ms and group.max.session.timeout.ms.",
    "INCONSISTENT_GROUP_PROTOCOL": "The members of a group need the same protocol type, and a common "
    "partition.assignment.strategy.",
    "INVALID_GROUP_ID": "Give the consumer a group.id.",
    "UNSUPPORTED_ASSIGNOR": "The broker does not have the consumer's group.remote.assignor.",
    "GROUP_MAX_SIZE_REACHED": "The group has as many members as the broker allows.",
    "FENCED_INSTANCE_ID": _STATIC,
    "UNRELEASED_INSTANCE_ID": _STATIC,
    "UNKNOWN_MEMBER_ID": _NOT_A_MEMBER,
    "ILLEGAL_GENERATION": _NOT_A_MEMBER,
    "INVALID_RECORD_STATE": "The share consumer did not hold that record: its lock had expired, or it was already "
    "acknowledged. Acknowledge sooner, or raise the group's share.record.lock.duration.ms.",
    "OFFSET_METADATA_TOO_LARGE": "A commit's metadata must not exceed offset.metadata.max.bytes.",
    "OFFSET_OUT_OF_RANGE": "The consumer's auto.offset.reset decides whether it then fails or skips records.",
}
"""By error name, or by "API: error name" where the API makes a difference."""

FOR_SHARE_CLIENT: Final = (
    "A group has one type, so use another group id. If seek has created the group, pass type=share to it."
)
FOR_OTHER_CLIENT: Final = "A group has one type, so use another group id, or a client of that type."

FOR_STATUS: Final = {401: "The client's credentials are missing or wrong.", 403: "The client lacks a permission."}
