# Code generated from internal/schema by "make generate". DO NOT EDIT.

from datetime import timedelta
from typing import Literal, TypedDict


class MailboxSettings(TypedDict, total=False):
    """The settings of a mailbox. A duration that is a number means seconds.

    Attributes:
        ttl:
            How long a message is kept before it expires. Only the owner can set more than the default.
            Values: 1m to 400d. Default: 14d.
        lease:
            The visibility timeout for receivers that do not set their own.
            Values: 1s to 12h. Default: 30s.
        failures:
            The number of failures after which a message is dead-lettered.
            Values: 1 to 1000000. Default: 20.
        max_messages:
            The maximum number of messages, in any state.
            Values: a number, or none. Default: none.
        max_bytes:
            The maximum total size of the sealed messages.
            Values: a size such as 500MiB, or none. Default: none.
        overflow:
            What a full mailbox does when a message arrives.
            Values: reject, drop-oldest. Default: reject.
        pause:
            The operations that are paused.
            Values: none, send, receive, both. Default: none.
        backoff:
            The retry delay after the first failure. It doubles with each further failure.
            Values: 100ms to 12h. Default: 1s.
        backoff_max:
            The maximum retry delay.
            Values: 100ms to 12h. Default: 5m.
        dedup_window:
            The minimum time for which an idempotency key is remembered.
            Values: 10m to 7d. Default: 10m.
        dead_keep:
            How long a dead letter is kept, counted from when it became one.
            Values: 1m to 14d. Default: 14d.
        keys:
            Where the private keys are stored. Only the owner can change it. In the cluster, they are sealed to the
            owner's identity. Local keys are only on the owner's hosts. Only a new mailbox can be set to local.
            Values: cluster, local. Default: cluster.
        target_age:
            How long a message can wait before monitoring reports the mailbox as unhealthy.
            Values: 1s to 400d. Default: 10m.
        opens:
            The message formats that all receivers support and senders may use. Only the owner can change it. The
            cluster's own receipts are accepted only if receipts is listed by name.
            Values: none, all, or any of compressed,large,shared,receipts. Default: none.
        order:
            Which messages are handled in order, one at a time: those with the same ordering key, or all (strict).
            Values: key, strict. Default: key.
        on_dead:
            What the messages behind a dead letter with the same ordering key do. With hold, they wait until it is
            requeued, discarded or expired.
            Values: hold, continue. Default: hold.
        keep:
            How long acknowledged messages are retained for replay. Only the owner can enable or lengthen it. They never
            stay beyond their TTL. Whoever steals the owner's keys in that time can read them.
            Values: 1m to 400d, or none. Default: none.
        keep_messages:
            The maximum number of retained messages. Only the owner can raise it. The oldest are deleted first.
            Values: a number, or none. Default: none.
        keep_bytes:
            The maximum total size of the retained messages. Only the owner can raise it.
            Values: a size such as 500MiB, or none. Default: none.
        receipts:
            Whether receivers sign the receipts that senders ask for. Only the owner can change it. A signed receipt
            proves to a third party that the owner got the message, and cannot be withdrawn.
            Values: unsigned, signed. Default: unsigned.
        audit:
            Whether the cluster records who sends and reads which messages. Only an operator can then turn it off, or
            delete the mailbox.
            Values: none, access. Default: none.
        keys_last:
            How long senders can send while the owner is away. Only the owner can change it. With ttl, that is the
            mailbox's TTL, which must be above 30d. With ttl or 1y, all messages of that time are sealed to one key, and
            a compromised node can offer a stolen key to new senders for that long. The default is 30d for a mailbox
            with local keys.
            Values: 30d, ttl, 1y. Default: 1y.
        lease_expiry:
            What an expired lease counts as. With crash, poison messages are isolated before they fail.
            Values: crash, failure. Default: crash.
        max_leased:
            The maximum number of messages that all receivers together have leased at a time.
            Values: 1 to 120000, or none. Default: none.
        delivery_rate:
            The maximum rate of deliveries to all receivers together, including retries. A backlog that takes longer
            than the TTL at this rate expires unread.
            Values: a rate such as 50/s, 10/m or 5/h, or none. Default: none.
        retry_order:
            Whether messages that keep coming back go first, or take turns with the others. With turns, they get one
            delivery in eleven while others are ready. With oldest, they can starve the others.
            Values: oldest, turns. Default: turns.
    """

    ttl: timedelta | float | None
    lease: timedelta | float | None
    failures: int | None
    max_messages: int | Literal["none"] | None
    max_bytes: int | str | None
    overflow: Literal["reject", "drop-oldest"] | None
    pause: Literal["none", "send", "receive", "both"] | None
    backoff: timedelta | float | None
    backoff_max: timedelta | float | None
    dedup_window: timedelta | float | None
    dead_keep: timedelta | float | None
    keys: Literal["cluster", "local"] | None
    target_age: timedelta | float | None
    opens: str | None
    order: Literal["key", "strict"] | None
    on_dead: Literal["hold", "continue"] | None
    keep: timedelta | float | Literal["none"] | None
    keep_messages: int | Literal["none"] | None
    keep_bytes: int | str | None
    receipts: Literal["unsigned", "signed"] | None
    audit: Literal["none", "access"] | None
    keys_last: str | None
    lease_expiry: Literal["crash", "failure"] | None
    max_leased: int | Literal["none"] | None
    delivery_rate: str | None
    retry_order: Literal["oldest", "turns"] | None


DURATION_SETTINGS = {
    "ttl",
    "lease",
    "backoff",
    "backoff_max",
    "dedup_window",
    "dead_keep",
    "target_age",
    "keep",
}

# Nodes report these settings under other names.
SETTING_BY_OLD_NAME = {
    "life": "ttl",
    "backoff-most": "backoff_max",
}
