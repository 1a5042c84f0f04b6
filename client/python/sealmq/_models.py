"""What calls return."""

from __future__ import annotations

import json
import math
from binascii import a2b_base64
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, TypeAlias

from ._errors import InvalidRequestError, SealMQError, make_old_sidecar_error, parse_problem
from ._options import Priority, State
from ._settings import SETTING_BY_OLD_NAME

Document: TypeAlias = dict[str, Any]


def _parse_optional_time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


@dataclass(frozen=True)
class Sent:
    """A message that a majority of replicas has on disk."""

    id: str
    seq: int
    """The sequence number in the mailbox, or 0 if this service may not see it."""
    duplicate: bool
    """Whether an earlier send with the same idempotency key had already stored it."""
    due_at: datetime | None
    differs: bool = False
    """Whether it is the duplicate of a step whose stored message has another body."""

    @classmethod
    def _parse(cls, d: Document) -> Sent:
        due_at = _parse_optional_time(d.get("due_at"))
        return cls(d["id"], int(d["seq"]), d["duplicate"], due_at, d.get("differs", False))


@dataclass(frozen=True)
class Copy:
    """The result of a publish for one mailbox. It has either `sent` or `error`."""

    mailbox: str
    sent: Sent | None
    error: SealMQError | None
    shared: bool
    """Whether the body is stored once for several mailboxes."""

    @classmethod
    def _parse(cls, d: Document) -> Copy:
        if d["ok"]:
            return cls(d["mailbox"], Sent._parse(d), None, d["shared"])
        return cls(d["mailbox"], None, parse_problem(d["error"]), d["shared"])


@dataclass(frozen=True)
class Published:
    """The results of a publish."""

    recipients: list[Copy]
    skipped: list[Copy]
    """The matching mailboxes that got nothing, because their owner has no signed title or they were deleted."""


@dataclass(frozen=True)
class Mailbox:
    """A mailbox with its message counts."""

    name: str
    owner: str
    ready: int
    leased: int
    delayed: int
    dead: int
    bytes: int
    oldest_at: datetime | None
    settings: Mapping[str, str]
    """The settings as text, under the names that `ensure_mailbox` takes. A listing may leave them out."""
    created: bool = False
    """Whether `ensure_mailbox` has just created it."""

    @classmethod
    def _parse(cls, d: Document, created: bool = False) -> Mailbox:
        reported = d.get("settings", {})
        settings = {SETTING_BY_OLD_NAME.get(name, name.replace("-", "_")): text for name, text in reported.items()}
        counts = d["ready"], d["leased"], d["delayed"], d["dead"], d["bytes"]
        return cls(d["name"], d.get("owner", ""), *counts, _parse_optional_time(d["oldest_at"]), settings, created)


@dataclass(frozen=True)
class Requeued:
    """The result of `requeue`."""

    messages: int
    expired: int
    """How many of them are so old that only receivers with `expired=True` get them."""


@dataclass(frozen=True)
class Deleted:
    """The result of `delete_messages`."""

    messages: int
    leased: tuple[int, ...]
    """The numbers of the messages that stay, because a receiver held them."""


@dataclass(frozen=True)
class Restore:
    """A restore of the cluster from a backup. The nodes report it, and the client cannot verify it."""

    incarnation: int
    """A number that increases with each restore."""
    at: datetime
    recovery_point: datetime | None
    """Messages that were stored after this time may be lost. It is None for a backup from below feature level 7."""
    exact: bool
    """Whether the backup shows all mailboxes at one moment."""
    from_incarnation: int | None
    """The incarnation in which the backup was made. It is None if `recovery_point` is."""

    @classmethod
    def _parse(cls, d: Document) -> Restore | None:
        if not d["restored_at"]:
            return None
        at, point = datetime.fromisoformat(d["restored_at"]), _parse_optional_time(d["recovery_point"])
        return cls(int(d["incarnation"]), at, point, d["exact"], int(d["from"]) if "from" in d else None)


class Contents:
    """A decrypted message. All its properties are authenticated end to end. Its repr shows no content."""

    def __init__(self, document: Document) -> None:
        self._document = document
        self._body: bytes | None = None

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id} from {self.sender}, {self.size} bytes>"

    @property
    def mailbox(self) -> str:
        return str(self._document["mailbox"])

    @property
    def id(self) -> str:
        """The message ID, which is the same in every delivery."""
        return str(self._document["id"])

    @property
    def inbox_key(self) -> str:
        """The key under which a receiver records the message, in the same transaction as its effect.

        It is the same in every delivery. For a step or the row of an outbox, it is also the same in every copy.
        """
        if "inbox_key" not in self._document:
            raise make_old_sidecar_error("inbox keys")
        return str(self._document["inbox_key"])

    @property
    def inbox_tag(self) -> str | None:
        """Tells apart the bodies that a sender has sent under one idempotency key. Only the sender can compute it.

        A message with a known `inbox_key` and another tag is no duplicate. Without a tag, the key alone decides.
        """
        return self._document.get("inbox_tag")

    @property
    def sender(self) -> str:
        """The name of the sending service."""
        return str(self._document["sender"])

    @property
    def signed(self) -> bool:
        """Whether the sender's organisation has signed its name and key."""
        return bool(self._document.get("signed"))

    @property
    def trust(self) -> str:
        """How the sender's key was verified: "pinned", "new" or "former"."""
        return str(self._document["trust"])

    @property
    def sent_at(self) -> datetime | None:
        return _parse_optional_time(self._document["sent_at"])

    @property
    def content_type(self) -> str | None:
        return self._document.get("content_type")

    @property
    def headers(self) -> Mapping[str, str]:
        return self._document.get("headers") or {}

    @property
    def priority(self) -> Priority:
        return self._document.get("priority") or "normal"

    @property
    def reply_to(self) -> str | None:
        return self._document.get("reply_to")

    @property
    def correlation(self) -> bytes | None:
        return bytes.fromhex(self._document.get("correlation", "")) or None

    @property
    def size(self) -> int:
        """The length of the body in bytes."""
        return int(self._document["body_bytes"])

    @property
    def is_large(self) -> bool:
        """Whether the body must be read as a stream."""
        return self._document["body"] is None and self.size > 0

    @property
    def body(self) -> bytes:
        """The body, unless it is large."""
        if self.is_large:
            raise InvalidRequestError(
                "too_large",
                f"the body is a stream of {self.size} bytes",
                "Read it with open_body of the client. is_large tells which messages need that",
            )
        if self._body is None:
            self._body = a2b_base64(self._document["body"] or "")
        return self._body

    def text(self) -> str:
        """Return the body as UTF-8 text."""
        return self.body.decode()

    def json(self) -> Any:
        """Parse the body as JSON."""
        return json.loads(self.body)


@dataclass(frozen=True)
class StoredMessage:
    """A message that was read without a lease, by `peek`, `dead_letters` or `replay`."""

    seq: int
    id: str | None
    state: State
    attempts: int
    failures: int
    stored_at: datetime | None
    expires_at: datetime | None
    dead_reason: str | None
    """Why it is a dead letter: "failures", "verdict", "bad_seal" or "expired"."""
    last_error: str | None = field(repr=False)
    """The reason with which a receiver last returned it."""
    message: Contents | None
    error: SealMQError | None
    """Why `message` is None."""
    cursor: str | None
    """In a replay, the `start` that continues after this message."""

    @classmethod
    def _parse(cls, mailbox: str, d: Document) -> StoredMessage:
        unopened = d.get("unopened")
        return cls(
            seq=int(d["seq"]),
            id=d.get("id"),
            state=d["state"],
            attempts=d["attempts"],
            failures=d["failures"],
            stored_at=_parse_optional_time(d["stored_at"]),
            expires_at=_parse_optional_time(d["expires_at"]),
            dead_reason=d.get("reason"),
            last_error=d.get("last_error", {}).get("text"),
            message=Contents({**d, "mailbox": mailbox}) if "sender" in d else None,
            error=SealMQError(unopened["code"], unopened["message"]) if unopened else None,
            cursor=d.get("cursor"),
        )


class Delivery(Contents):
    """A message that is leased. The cluster reports the properties that this class adds."""

    _cancelled = False
    _is_overdue = False  # The cause of the cancellation is the time limit.
    _deadline = math.inf  # The end of its time limit, by read_clock.
    _grace_ends = math.inf  # The end of the grace period that follows the limit which the caller has asked for.
    _backoff = 0.0  # The seconds for which a failure would delay it, if the sidecar says so.
    _is_returned = False  # A nack has succeeded.
    _has_failed_nack = False  # A worker must not acknowledge the message then.

    def __init__(self, document: Document) -> None:
        super().__init__(document)
        self._completed_steps: dict[tuple[str, str], bytes] = {}  # the hashes of their bodies, by mailbox and name

    @property
    def step_origin(self) -> str:
        """Lets another process send the steps of this delivery, with `step=(origin, name)`."""
        if "step_origin" not in self._document:
            raise make_old_sidecar_error("steps")
        return str(self._document["step_origin"])

    @property
    def handle(self) -> str:
        """Identifies this delivery. Any client of the same service can settle the message with it."""
        return str(self._document["handle"])

    @property
    def seq(self) -> int:
        return int(self._document["seq"])

    @property
    def attempt(self) -> int:
        """The number of deliveries, including this one."""
        return int(self._document["attempt"])

    @property
    def failures(self) -> int:
        """The number of earlier failures."""
        return int(self._document["failures"])

    @property
    def last_try(self) -> bool:
        """Whether one more failure moves the message to the dead-letter queue."""
        return bool(self._document["last_try"])

    @property
    def after_gap(self) -> bool:
        """Whether the cluster has removed an earlier message of its ordering key."""
        return bool(self._document.get("after_gap"))

    @property
    def cancelled(self) -> bool:
        """Whether the handler should give up and raise an exception, because its time or its lease is over.

        Its time ends at the time limit, and with the grace period of a stop.
        """
        return self._cancelled
