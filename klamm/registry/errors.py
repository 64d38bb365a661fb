"""The API's errors, with Confluent's codes and messages."""

from __future__ import annotations

from typing import Final


class RegistryError(Exception):
    """An error response. The first three digits of `code` are the HTTP status."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code, self.message = code, message

    @property
    def status(self) -> int:
        return self.code if self.code < 1000 else self.code // 100


SUBJECT_NOT_FOUND: Final = 40401
VERSION_NOT_FOUND: Final = 40402
SCHEMA_NOT_FOUND: Final = 40403
SUBJECT_SOFT_DELETED: Final = 40404
SUBJECT_NOT_SOFT_DELETED: Final = 40405
VERSION_SOFT_DELETED: Final = 40406
VERSION_NOT_SOFT_DELETED: Final = 40407
NO_SUBJECT_CONFIG: Final = 40408
NO_SUBJECT_MODE: Final = 40409
INCOMPATIBLE: Final = 40901
ASSOCIATION_EXISTS: Final = 40904
INVALID_SCHEMA: Final = 42201
INVALID_VERSION: Final = 42202
INVALID_LEVEL: Final = 42203
INVALID_MODE: Final = 42204
NOT_PERMITTED: Final = 42205
REFERENCE_EXISTS: Final = 42206
INVALID_SUBJECT: Final = 42208
SCHEMA_TOO_LARGE: Final = 42209
CONTEXT_NOT_EMPTY: Final = 42211
INVALID_ASSOCIATION: Final = 42212
STORE_FAILED: Final = 50001
STORE_TIMED_OUT: Final = 50002
FORWARDING_FAILED: Final = 50003
NO_PRIMARY: Final = 50004


def subject_not_found(subject: str) -> RegistryError:
    return RegistryError(SUBJECT_NOT_FOUND, f"Subject '{subject}' not found.")


def version_not_found(version: int) -> RegistryError:
    return RegistryError(VERSION_NOT_FOUND, f"Version {version} not found.")


def schema_not_found(name: object = "") -> RegistryError:
    return RegistryError(SCHEMA_NOT_FOUND, f"Schema {name} not found" if name != "" else "Schema not found")


def invalid_schema(message: str) -> RegistryError:
    return RegistryError(INVALID_SCHEMA, message)


def not_permitted(message: str) -> RegistryError:
    return RegistryError(NOT_PERMITTED, message)
