"""The exceptions that calls raise, and those that handlers raise."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Literal

if TYPE_CHECKING:
    from ._models import Published, Sent


class SealMQError(Exception):
    """A call has failed.

    Attributes:
        code: The cause, such as "not_found". docs/reference/errors.md lists the codes.
        detail: What happened, for people.
        hint: What to do next, for people.
        outcome: With "definite", the call had no effect. With "unknown", it may have taken effect.
        retryable: Whether the same call may succeed later, and is safe to repeat.
    """

    _is_public = False
    """Whether its text is known to have no name, so that any log may get it."""

    def __init__(
        self,
        code: str,
        detail: str,
        hint: str = "",
        outcome: Literal["definite", "unknown"] = "definite",
        retryable: bool = False,
    ) -> None:
        super().__init__(code, detail)
        self.code = code
        self.detail = detail
        self.hint = hint
        self.outcome = outcome
        self.retryable = retryable

    def __str__(self) -> str:
        unknown = " (the outcome is unknown)" if self.outcome == "unknown" else ""
        hint = f". {self.hint}" if self.hint else ""
        return f"{self.code}: {self.detail}{unknown}{hint}"


class ConfigError(SealMQError):
    """The credentials, the options or this machine do not allow a connection."""


class InvalidRequestError(SealMQError, ValueError):
    """An argument is invalid or too large."""


class PermissionDeniedError(SealMQError):
    """The service lacks a grant, or the cluster refuses its certificate."""


class NotFoundError(SealMQError):
    """The mailbox or the message does not exist."""


class ConflictError(SealMQError):
    """The state of the mailbox or the message does not allow the call."""


class LeaseLostError(ConflictError):
    """The lease has expired, or the message is already settled."""


class KeyChangedError(ConflictError):
    """A partner's key is not the one that is signed or pinned."""


class ThrottledError(SealMQError):
    """The mailbox is full or paused, or a rate limit applies."""


class UnavailableError(SealMQError):
    """The cluster or the sidecar has not answered."""


class BatchError(SealMQError):
    """Some messages of a batch were not stored. `results` has a `Sent` or an error for each message, in order."""

    results: list[Sent | SealMQError]


class PublishError(SealMQError):
    """Some subscribers did not get their copy. `published` has the result for each."""

    published: Published


class NotNow(Exception):
    """Raise this in a handler to get the message again after a delay, without counting a failure."""

    def __init__(self, delay: timedelta | float) -> None:
        super().__init__(delay)
        self.seconds = delay.total_seconds() if isinstance(delay, timedelta) else float(delay)


class NeverAgain(Exception):
    """Raise this in a handler to move the message to the dead-letter queue at once. The text is its last error."""


def unwrap_verdict(error: BaseException) -> BaseException:
    """Return the NeverAgain or the longest NotNow of an exception group that has nothing else, as from a TaskGroup."""
    if not isinstance(error, BaseExceptionGroup):
        return error
    parts = [unwrap_verdict(part) for part in error.exceptions]
    finals = [part for part in parts if isinstance(part, NeverAgain)]
    delays = [part for part in parts if isinstance(part, NotNow)]
    if len(finals) + len(delays) < len(parts):
        return error
    return finals[0] if finals else max(delays, key=lambda part: part.seconds)


_CLASS_BY_CODE: dict[str, type[SealMQError]] = {
    "bad_token": ConfigError,
    "config": ConfigError,
    "key_changed": KeyChangedError,
    "lease_lost": LeaseLostError,
    "unauthenticated": PermissionDeniedError,
    "wrong_cluster": ConfigError,
}

_CLASS_BY_STATUS: dict[int, type[SealMQError]] = {
    400: InvalidRequestError,
    403: PermissionDeniedError,
    404: NotFoundError,
    409: ConflictError,
    413: InvalidRequestError,
    429: ThrottledError,
    503: UnavailableError,
    504: UnavailableError,
}


def parse_problem(problem: Mapping[str, Any]) -> SealMQError:
    """Return the exception for an error document of the HTTP API."""
    code = problem["code"]
    if code == "no_route":
        return make_old_sidecar_error("this call")
    kind = _CLASS_BY_CODE.get(code) or _CLASS_BY_STATUS.get(problem["status"], SealMQError)
    hint = problem["hint"].replace("PUT /v1/mailboxes/NAME", "ensure_mailbox")
    hint = hint.replace("POST /v1/mailboxes/NAME/messages", "send")
    return kind(code, problem["detail"], hint, problem["outcome"], problem["retryable"])


def make_config_error(detail: str, hint: str) -> ConfigError:
    return ConfigError("config", detail, hint)


def make_argument_error(detail: str, hint: str = "") -> InvalidRequestError:
    return InvalidRequestError("bad_request", detail, hint)


def make_old_sidecar_error(feature: str) -> SealMQError:
    return SealMQError("unsupported", f"the sidecar does not have {feature}", "Upgrade the sidecar")


def make_closed_error() -> SealMQError:
    return SealMQError("closed", "the client is closed", "Use the client only inside its with block")
