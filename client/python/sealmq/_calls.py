"""Builds the requests of the HTTP API and reads its answers, for the blocking client and the asyncio client."""

from __future__ import annotations

import json
import logging
from binascii import b2a_base64
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial
from typing import Any
from urllib.parse import quote, urlencode

from ._errors import BatchError, ConflictError, PublishError, SealMQError, make_argument_error, parse_problem
from ._models import (
    Contents,
    Copy,
    Deleted,
    Delivery,
    Document,
    Mailbox,
    Published,
    Requeued,
    Restore,
    Sent,
    StoredMessage,
)
from ._options import (
    Body,
    Duration,
    MessageOptions,
    Outgoing,
    ReceiveOptions,
    ReplyOptions,
    RequestOptions,
    SendOptions,
    check_names,
    encode_fields,
    encode_headers,
    encode_texts,
    to_bytes,
    to_seconds,
)
from ._settings import MailboxSettings
from ._steps import StepCheck

_log = logging.getLogger("sealmq")

MAX_WAIT = 20.0
"""The longest poll, in seconds. A longer wait is made of several, because a proxy may close a silent connection."""
MAX_LIST = 1000
"""The most handles or sequence numbers in one request."""
_MAX_DELAY = 12 * 3600.0
_MAX_BATCH_MESSAGES = 100
_MAX_BATCH_BYTES = 6 << 20


@dataclass
class Call[T]:
    """A request, with the function that reads its answer."""

    method: str
    path: str
    parse: Callable[[Document], T]
    headers: dict[str, str] = field(default_factory=dict, repr=False)
    body: bytes | None = field(default=None, repr=False)
    repeatable: bool = False
    """Whether it is safe to send it again after a broken connection."""
    harmless: bool = False
    """Whether it changes nothing that the caller must know of."""
    wait: float | None = 0
    """How many seconds it may take beyond the client's timeout. None stands for no limit."""
    timeout: float | None = None
    """Its own timeout, in place of the client's."""
    lacks_timeout: bool = False
    """Whether its route takes a timeout, and it names none."""

    def set_timeout(self, timeout: Duration | None) -> Call[T]:
        """Give a send its own timeout, unless that is None."""
        self.lacks_timeout = timeout is None
        if timeout is not None:
            self.timeout = to_seconds("timeout", timeout)
            self.path = add_query(self.path, {"timeout": timeout})
        return self

    def read_answer(self, status: int, content: bytes) -> T:
        if status >= 300:
            raise read_failure(status, content)
        try:
            return self.parse({**json.loads(content), "http_status": status})
        except SealMQError:
            raise
        except ValueError, KeyError, TypeError:
            raise _make_foreign_error(status) from None


def read_failure(status: int, content: bytes) -> SealMQError:
    try:
        return parse_problem(json.loads(content))
    except ValueError, KeyError, TypeError:
        return _make_foreign_error(status)


def _make_foreign_error(status: int) -> SealMQError:
    if status == 431:
        return make_argument_error("the options of the call are too large")
    detail = f"the answer with the status {status} is not that of a sidecar"
    return SealMQError("internal", detail, "Check the URL, and any proxy before the sidecar", "unknown")


def _quote_name(name: str) -> str:
    if not name or "/" in name:  # Either would lead to another route.
        raise make_argument_error("the name is empty or has a slash", "Use a name such as team.orders")
    return quote(name, "")


def build_mailbox_path(mailbox: str, rest: str = "", **params: object) -> str:
    return add_query(f"/v1/mailboxes/{_quote_name(mailbox)}{rest}", params)


def add_query(path: str, params: Mapping[str, object]) -> str:
    query = urlencode(encode_texts(params)) if params else ""
    return f"{path}?{query}" if query else path


def make_json_call[T](method: str, path: str, document: object, parse: Callable[[Document], T]) -> Call[T]:
    body = json.dumps(document, separators=(",", ":")).encode()
    return Call(method, path, parse, {"Content-Type": "application/json"}, body)


def _make_query[T](path: str, parse: Callable[[Document], T], wait: float = 0) -> Call[T]:
    return Call("GET", path, parse, repeatable=True, harmless=True, wait=wait)


def _repeat_safely[T](call: Call[T]) -> Call[T]:
    call.repeatable = True
    return call


def _make_send[T](path: str, body: bytes | None, options: Mapping[str, Any], parse: Callable[[Document], T]) -> Call[T]:
    return Call("POST", path, parse, encode_headers(options), body, repeatable=_is_keyed(options))


def _is_keyed(options: Mapping[str, object]) -> bool:
    return options.get("idempotency_key") is not None or options.get("step") is not None


def _make_single_send(path: str, body: bytes | None, options: Mapping[str, Any]) -> Call[Sent]:
    step = StepCheck(options, body)

    def parse(d: Document) -> Sent:
        result = step.complete(d["mailbox"], d)
        if "error" in result:
            raise parse_problem(result["error"])
        return Sent._parse(result)

    return _make_send(path, body, options, parse)


def send(mailbox: str, body: bytes | None, timeout: Duration | None, options: SendOptions) -> Call[Sent]:
    """Without a body, the caller supplies a stream."""
    check_names(options, SendOptions)
    return _make_single_send(build_mailbox_path(mailbox, "/messages"), body, options).set_timeout(timeout)


def reply(handle: str, body: Body, timeout: Duration | None, options: ReplyOptions) -> Call[Sent]:
    check_names(options, ReplyOptions)
    return _make_single_send(f"/v1/messages/{_quote_name(handle)}/reply", to_bytes(body), options).set_timeout(timeout)


def request(
    mailbox: str, body: Body, reply_to: str, timeout: Duration | None, options: RequestOptions
) -> Call[Contents]:
    check_names(options, RequestOptions)
    path = build_mailbox_path(mailbox, "/request", timeout=timeout)
    call = _make_send(path, to_bytes(body), {**options, "reply_to": reply_to}, Contents)
    call.wait = to_seconds("timeout", timeout or 1)  # A call with a wait may last long.
    call.lacks_timeout = timeout is None
    return call


def publish(
    topic: str, body: Body, owners: Iterable[str], require_all: bool, timeout: Duration | None, options: MessageOptions
) -> Call[Published]:
    check_names(options, MessageOptions)
    named = owners if isinstance(owners, str) else ",".join(owners)
    extended = {**options, "owner": named or None, "require_all": require_all or None}
    content = to_bytes(body)
    step = StepCheck(options, content)
    call = _make_send(f"/v1/topics/{_quote_name(topic)}/messages", content, extended, partial(_parse_published, step))
    return call.set_timeout(timeout)


def _parse_published(step: StepCheck, d: Document) -> Published:
    recipients = [Copy._parse(step.complete(c["mailbox"], c)) for c in d["items"]]
    published = Published(recipients, [Copy._parse(c) for c in d["skipped"]])
    failures = [copy.error for copy in published.recipients if copy.error]
    if not failures:
        return published
    error = _sum_up(PublishError, failures, f"{len(failures)} of {len(published.recipients)} copies failed")
    error.published = published
    raise error


def _sum_up[E: SealMQError](kind: type[E], failures: Sequence[SealMQError], what: str) -> E:
    """Return one error for the failures of a call that has succeeded in part, and so is not safe to repeat."""
    first = failures[0]
    unknown = any(failure.outcome == "unknown" for failure in failures)
    return kind(
        first.code, f"{what}, the first because {first.detail}", first.hint, "unknown" if unknown else "definite"
    )


class Batch:
    """Sends any number of messages, in as many requests as they need. It stops after a request with a failure."""

    def __init__(
        self, mailbox: str, messages: Iterable[Body | Outgoing], owner: str | None, timeout: Duration | None
    ) -> None:
        if isinstance(messages, Body):
            raise TypeError("messages must be a list of bodies, not one body")
        self._path = build_mailbox_path(mailbox, "/batch")
        self._timeout = timeout
        self._headers = encode_headers({"owner": owner})
        encoded = [_encode_outgoing(m if isinstance(m, Outgoing) else Outgoing(m)) for m in messages]
        self._messages = [message for message, _ in encoded]
        self._steps = [step for _, step in encoded]
        self._results: list[Sent | SealMQError] = []
        self._end = 0  # of the messages in the latest call
        self._failed = False

    def build_next_call(self) -> Call[list[Sent | SealMQError]] | None:
        start = len(self._results)
        if self._failed or start == len(self._messages):
            return None
        size = 0
        for message in self._messages[start : start + _MAX_BATCH_MESSAGES]:
            size += len(message["body"])
            if size > _MAX_BATCH_BYTES and self._end > start:
                break
            self._end += 1
        part = self._messages[start : self._end]
        parse = partial(_parse_sent_list, self._steps[start : self._end])
        call = make_json_call("POST", self._path, {"messages": part}, parse)
        call.headers.update(self._headers)
        call.repeatable = all(_is_keyed(message) for message in part)
        return call.set_timeout(self._timeout)

    def note_failure(self, error: SealMQError) -> None:
        self.note_results([error] * (self._end - len(self._results)))

    def note_results(self, results: list[Sent | SealMQError]) -> None:
        self._results += results
        self._failed = any(isinstance(result, SealMQError) for result in results)

    def finish(self) -> list[Sent]:
        """Return the results if all messages are stored, and raise BatchError otherwise."""
        if not self._failed:
            return [result for result in self._results if isinstance(result, Sent)]
        skipped = ConflictError("predecessor_failed", "an earlier message of the batch has failed", "Send it again")
        results = self._results + [skipped] * (len(self._messages) - len(self._results))
        failures = [result for result in results if isinstance(result, SealMQError)]
        error = _sum_up(BatchError, failures, f"{len(failures)} of {len(results)} messages failed")
        error.results = results
        raise error


def _encode_outgoing(message: Outgoing) -> tuple[Document, StepCheck]:
    body = to_bytes(message.body)
    document = {**encode_fields(message.options), "body": b2a_base64(body, newline=False).decode()}
    return document, StepCheck(message.options, body)


def _parse_sent_list(steps: Sequence[StepCheck], d: Document) -> list[Sent | SealMQError]:
    items = [step.complete(d["mailbox"], item) for step, item in zip(steps, d["items"], strict=True)]
    return [Sent._parse(item) if item["ok"] else parse_problem(item["error"]) for item in items]


def receive(mailbox: str, max_messages: int, wait: float, options: ReceiveOptions) -> Call[list[Document]]:
    check_names(options, ReceiveOptions)
    wait = min(max(wait, 0), MAX_WAIT)
    path = build_mailbox_path(mailbox, "/receive", max=max_messages, wait=wait, **options)
    return Call("POST", path, lambda d: list(d["items"]), repeatable=True, harmless=True, wait=wait)


def settle(verb: str, messages: Sequence[Delivery | str], **options: object) -> list[Call[None]]:
    """Return the calls of an ack, a nack or an extend."""
    handles = [m.handle if isinstance(m, Delivery) else m for m in messages]
    fields = encode_fields(options)
    return [
        _repeat_safely(make_json_call("POST", f"/v1/{verb}", {"handles": part, **fields}, _raise_first_failure))
        for part in _split(handles)
    ]


def nack(message: Delivery, delay: Duration | None, reason: str | None, **kinds: bool) -> Call[None]:
    seconds = None if delay is None else clamp_delay(delay)
    return settle("nack", [message], delay=seconds, reason=shorten_reason(reason), **kinds)[0]


def clamp_delay(delay: Duration) -> float:
    """Return the nearest delay that a nack can have, in seconds. An error would leave the message unsettled."""
    seconds = delay.total_seconds() if isinstance(delay, timedelta) else delay
    return min(seconds, _MAX_DELAY) if seconds > 0 else 0


def shorten_reason(reason: str | None) -> str | None:
    """Return the part of a reason that can be stored, as valid UTF-8."""
    return reason.encode(errors="replace")[:512].decode(errors="ignore") if reason else None


def _raise_first_failure(d: Document) -> None:
    for item in d["items"]:
        if not item["ok"]:
            error = parse_problem(item["error"])
            error.detail += f" ({d['failed']} of {len(d['items'])} messages failed; the others are done)"
            raise error


def _split[T](items: list[T]) -> list[list[T]]:
    return [items[start : start + MAX_LIST] for start in range(0, len(items), MAX_LIST)]


def _list_seqs(seqs: Iterable[int]) -> list[str]:
    """Return sequence numbers as JSON has them. The digits of a string must not stand for several messages."""
    if isinstance(seqs, bytes | bytearray):
        raise TypeError("seqs must be a list of sequence numbers, not bytes")
    return [seqs] if isinstance(seqs, str) else [str(seq) for seq in seqs]


def download(message: Contents) -> Call[None]:
    d = message._document
    path = d.get("body_url") or build_mailbox_path(d["mailbox"], f"/messages/{d['seq']}/body", digest=d.get("digest"))
    return _make_query(path, lambda _: None)


def _parse_ensured(d: Document) -> Mailbox:
    if d.get("rate_too_low"):
        _log.warning("messages in %s may expire before its delivery_rate lets them be delivered", d["name"])
    return Mailbox._parse(d, d["http_status"] == 201)


def ensure_mailbox(mailbox: str, signed: bool, prolong: bool, settings: MailboxSettings) -> Call[Mailbox]:
    check_names(settings, MailboxSettings)
    texts = {name.replace("_", "-"): text for name, text in encode_texts(settings).items()}
    spec = {"settings": texts, "signed": signed} | ({"prolong": True} if prolong else {})
    path = build_mailbox_path(mailbox)
    call = make_json_call("PUT", path, spec, _parse_ensured)
    call.wait = None if prolong else 0
    return _repeat_safely(call)


def show_mailbox(mailbox: str) -> Call[Mailbox]:
    return _make_query(build_mailbox_path(mailbox), Mailbox._parse)


def list_mailboxes(pattern: str | None, after: str | None) -> Call[tuple[list[Mailbox], str | None]]:
    path = add_query("/v1/mailboxes", {"pattern": pattern, "after": after, "max": MAX_LIST})
    return _make_query(path, lambda d: ([Mailbox._parse(m) for m in d["items"]], d["next"] or None))


def purge_mailbox(mailbox: str, states: Iterable[str] | None) -> Call[int]:
    selection = {} if states is None else {"states": list_states(states)}
    call = make_json_call("POST", build_mailbox_path(mailbox, "/purge"), selection, lambda d: int(d["removed"]))
    call.wait = None
    return call


def list_states(states: Iterable[str] | None) -> list[str] | None:
    if states is None:
        return None
    return [states] if isinstance(states, str) else list(states)


def delete_mailbox(mailbox: str) -> Call[None]:
    return Call("DELETE", build_mailbox_path(mailbox), lambda _: None)


def peek(mailbox: str, states: list[str] | None, after: str | None) -> Call[tuple[list[StoredMessage], str | None]]:
    state = None if states is None else ",".join(states)
    path = build_mailbox_path(mailbox, "/messages", state=state, after=after, max=100)
    return _make_query(path, lambda d: (_parse_stored(d), None if d["next"] == "0" else d["next"]))


def _parse_stored(page: Document) -> list[StoredMessage]:
    return [StoredMessage._parse(page["mailbox"], item) for item in page["items"]]


def move_dead_letters(verb: str, mailbox: str, seqs: Iterable[int]) -> list[Call[Requeued]]:
    """Return the calls that requeue or discard dead letters."""
    path = build_mailbox_path(mailbox, f"/dead/{verb}")
    return [
        make_json_call("POST", path, {"seqs": part}, lambda d: Requeued(d["messages"], d.get("expired", 0)))
        for part in _split(_list_seqs(seqs))
    ]


def delete_messages(mailbox: str, seqs: Iterable[int], leased: bool) -> list[Call[Deleted]]:
    """Return the calls that delete messages.

    The newest go first, because deleting the first message of an ordering key lets a receiver take the next one.
    """
    path = build_mailbox_path(mailbox, "/messages/delete")
    newest_first = sorted(_list_seqs(seqs), key=lambda seq: (len(seq), seq), reverse=True)
    return [
        _repeat_safely(make_json_call("POST", path, {"seqs": part, "leased": leased}, _parse_deleted))
        for part in _split(newest_first)
    ]


def _parse_deleted(d: Document) -> Deleted:
    return Deleted(d["messages"], tuple(int(seq) for seq in d["leased"]))


def add_up_deleted(parts: Sequence[Deleted]) -> Deleted:
    return Deleted(sum(part.messages for part in parts), tuple(sorted({seq for part in parts for seq in part.leased})))


def retry_now(mailbox: str, seqs: Iterable[int]) -> list[Call[int]]:
    """Return the calls that end the delays of some messages."""
    return [_make_retry_call(mailbox, {"seqs": part}) for part in _split(_list_seqs(seqs))]


def retry_all_now(mailbox: str) -> Call[int]:
    return _make_retry_call(mailbox, {"all": True})


def _make_retry_call(mailbox: str, selection: Document) -> Call[int]:
    return make_json_call("POST", build_mailbox_path(mailbox, "/retry"), selection, lambda d: int(d["messages"]))


def cancel_scheduled(mailbox: str, seqs: Iterable[int]) -> list[Call[int]]:
    return _make_cancel_calls(mailbox, "seqs", _list_seqs(seqs))


def cancel_sent(mailbox: str, ids: Iterable[str]) -> list[Call[int]]:
    return _make_cancel_calls(mailbox, "ids", [ids] if isinstance(ids, str) else list(ids))


def _make_cancel_calls(mailbox: str, kind: str, selection: list[str]) -> list[Call[int]]:
    path = build_mailbox_path(mailbox, "/scheduled/cancel")
    return [make_json_call("POST", path, {kind: part}, lambda d: int(d["messages"])) for part in _split(selection)]


def add_up(parts: Sequence[Requeued]) -> Requeued:
    return Requeued(sum(part.messages for part in parts), sum(part.expired for part in parts))


class Replay:
    """The position of a replay."""

    def __init__(self, mailbox: str, start: int | str | datetime | None, follow: bool, strict: bool) -> None:
        self._mailbox = mailbox
        self._start = start
        self._follow = follow
        self._strict = strict
        self._has_begun = False
        self.has_ended = False

    def build_next_call(self) -> Call[list[StoredMessage]]:
        position = {"since" if isinstance(self._start, datetime) else "from": self._start}
        wait = MAX_WAIT if self._follow and self._has_begun else 0
        path = build_mailbox_path(self._mailbox, "/replay", wait=wait, strict=self._strict, max=MAX_LIST, **position)
        return _make_query(path, self._advance, wait)

    def _advance(self, page: Document) -> list[StoredMessage]:
        self._start = page["cursor"]
        self._has_begun = True
        self.has_ended = not page["more"] and not self._follow
        return _parse_stored(page)

    def outlasts(self, error: SealMQError) -> bool:
        """Report whether the replay goes on after an error, as one that follows does through an outage."""
        return self._follow and self._has_begun and error.retryable


def last_restore() -> Call[Restore | None]:
    return _make_query("/v1/restore", Restore._parse)


def check_ready() -> Call[None]:
    return _make_query("/readyz", lambda _: None)
