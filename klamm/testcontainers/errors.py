"""The errors of the Docker endpoint."""


class ApiError(Exception):
    """A request has failed. The client gets the HTTP `status` and the message."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class Refused(ApiError):
    """A container needs something that klamm does not offer, or its broker cannot start.

    The message is also printed for the user, because a test may hide the error or skip itself.
    """

    def __init__(self, message: str) -> None:
        super().__init__(400, message)  # after a 500, Testcontainers for Java would retry for minutes
