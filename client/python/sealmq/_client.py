"""The blocking client."""

from __future__ import annotations

import io
import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import datetime
from typing import BinaryIO, NoReturn, Unpack

from . import _calls, _jobs
from ._admission import admitting_call
from ._clock import read_clock
from ._endpoint import choose_endpoint
from ._errors import SealMQError, make_closed_error
from ._help import list_options
from ._message import Message
from ._models import Contents, Deleted, Mailbox, Published, Requeued, Restore, Sent, StoredMessage
from ._options import (
    Body,
    ConnectOptions,
    Duration,
    Handler,
    MessageOptions,
    Outgoing,
    ReceiveOptions,
    RequestOptions,
    SendOptions,
    State,
    WorkOptions,
    to_bytes,
    to_seconds,
)
from ._owner import Owner
from ._settings import MailboxSettings
from ._tracing import make_tracer
from ._transport import Transport
from ._upload import Stream, Upload
from ._worker import StopEvent, Worker, await_workers, run_workers


@list_options
def connect(path: str | os.PathLike[str] | None = None, **options: Unpack[ConnectOptions]) -> Client:
    """Start a client for one service. It does not wait for the cluster.

    The credentials are in the file at `path`, in $SEALMQ_CREDENTIALS, or in the file that $SEALMQ_CONTEXT names.
    Without any, the client uses the sidecar at $SEALMQ_SIDECAR_URL. Each client has a child process, so keep it.

    Raises:
        ConfigError: The credentials are missing or damaged, or the child cannot be started.
    """
    return Client(path, **options)


@list_options
class Client:
    """The connection of one service. Threads and forks can share it. Close it, or use it in a with block."""

    def __init__(self, path: str | os.PathLike[str] | None = None, **options: Unpack[ConnectOptions]) -> None:
        endpoint = choose_endpoint(path, options)
        self._tracer = make_tracer(options.get("tracing"))
        self._transport = Transport(endpoint)
        self._workers: dict[Worker, int] = {}  # each with the ID of its process
        self._is_closing = False
        if endpoint.child:
            endpoint.child.ensure_running()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __reduce__(self) -> NoReturn:
        raise TypeError("a client cannot be pickled: call sealmq.connect in the other process")

    def close(self) -> None:
        """Stop this process's workers gracefully, and close the client. Forks keep theirs."""
        workers = [worker for worker, pid in list(self._workers.items()) if pid == os.getpid()]
        if any(worker.is_own_thread() for worker in workers):
            raise RuntimeError("a handler cannot close its client: set the event that work has as stop")
        self._is_closing = True
        for worker in workers:
            worker.stop()
        await_workers(workers)
        self._transport.close()

    def is_ready(self) -> bool:
        """Report whether the cluster and the credentials are usable, for a readiness probe. It contacts no node."""
        try:
            self._transport.perform(_calls.check_ready())
        except SealMQError:
            return False
        return True

    def last_restore(self) -> Restore | None:
        """Ask the cluster for its newest restore from a backup. The result is None if it was never restored."""
        return self._transport.perform(_calls.last_restore())

    def send(
        self, mailbox: str, body: Body | Stream, *, timeout: Duration | None = None, **options: Unpack[SendOptions]
    ) -> Sent:
        """Send a message, and return when a majority of replicas has it on disk.

        The body is bytes, text, a binary file or an iterable of bytes. Above 1 MiB, the mailbox needs `opens="large"`.

        Args:
            timeout: How long this call waits, in place of the client's timeout. For a stream, it applies to each piece.
        """
        if isinstance(body, Body):
            call = _calls.send(mailbox, to_bytes(body), timeout, options)
            with self._tracer.trace_send("send", mailbox, call):
                return self._transport.perform(call)
        call = _calls.send(mailbox, None, timeout, options)
        with self._tracer.trace_send("send", mailbox, call), Upload(body) as upload:
            return self._transport.perform(call, upload)

    def send_batch(
        self,
        mailbox: str,
        messages: Iterable[Body | Outgoing],
        *,
        owner: str | None = None,
        timeout: Duration | None = None,
    ) -> list[Sent]:
        """Send any number of messages in their order. That is much faster than one `send` after another.

        Args:
            owner: The service that must own the mailbox.
            timeout: How long each part of up to 100 messages waits, in place of the client's timeout.

        Raises:
            BatchError: Some messages were not stored. A batch is not atomic, so see its `results`.
        """
        batch = _calls.Batch(mailbox, messages, owner, timeout)
        for call in iter(batch.build_next_call, None):
            try:
                with self._tracer.trace_send("send", mailbox, call):
                    batch.note_results(self._transport.perform(call))
            except SealMQError as error:
                batch.note_failure(error)
        return batch.finish()

    def publish(
        self,
        topic: str,
        body: Body,
        *,
        owners: Iterable[str] = (),
        require_all: bool = False,
        timeout: Duration | None = None,
        **options: Unpack[MessageOptions],
    ) -> Published:
        """Send a copy to each mailbox that matches a pattern such as "orders.created.>".

        Args:
            owners: Services that must not be skipped. Without a signed title, their copies fail.
            require_all: Treat a mailbox that would be skipped as a failure.
            timeout: How long this call waits, in place of the client's timeout.

        Raises:
            PublishError: Only some copies were stored. Repeat the call with the same idempotency key.
        """
        call = _calls.publish(topic, body, owners, require_all, timeout, options)
        with self._tracer.trace_send("publish", topic, call):
            return self._transport.perform(call)

    def request(
        self,
        mailbox: str,
        body: Body,
        *,
        reply_to: str,
        timeout: Duration | None = None,
        **options: Unpack[RequestOptions],
    ) -> Contents:
        """Send a request, and return its reply. `reply_to` is a mailbox of this service that is only for that.

        Args:
            timeout: How long the send and the reply may take together, in place of the client's timeout.
        """
        call = _calls.request(mailbox, body, reply_to, timeout, options)
        with self._tracer.trace_send("send", mailbox, call):
            return self._transport.perform(call)

    def work(
        self,
        mailbox: str,
        handler: Callable[[Message], object],
        *,
        stop: StopEvent | None = None,
        own_process: bool | None = None,
        **options: Unpack[WorkOptions],
    ) -> None:
        """Call a handler in a pool of threads, for each message of a mailbox or a pattern.

        If the handler returns, its message is acknowledged. If it raises an exception, the message is retried with
        backoff, and finally becomes a dead letter. It can also raise `NotNow` or `NeverAgain`. The lease lasts for as
        long as the handler runs.

        Each job has its own copy of the caller's context variables, and its own scope of Sentry. In a Flask application
        context, each job gets a new one, whose teardown precedes the ack.

        Python cannot interrupt a thread, so a worker with a `time_limit` owns its process, which something must
        restart. A job that reaches the limit fails, the other jobs get `grace`, and the process and its descendants
        end, with the exit code 1.

        The worker continues through outages. It stops gracefully when `stop` is set or the client is closed, and in the
        main thread at SIGTERM and Ctrl-C. After Ctrl-C, it raises KeyboardInterrupt. Another handler of SIGTERM runs
        after the stop, except that a worker with `stop` that does not own its process leaves the signal to it.

        Args:
            own_process: Whether the process exists for this call. With a time limit, it is required beside `stop`,
                under pytest or a web server, outside the main thread, beside another worker and on Windows. With
                False, the limit only sets `message.cancelled`, and an exception is then a failure. A handler that
                still runs after `grace` fails its message, and the worker raises an error with the code `timeout`.
        """
        self.work_all({mailbox: handler}, stop=stop, own_process=own_process, **options)

    def work_all(
        self,
        handlers: Mapping[str, Callable[[Message], object] | Handler],
        *,
        stop: StopEvent | None = None,
        own_process: bool | None = None,
        **options: Unpack[WorkOptions],
    ) -> None:
        """Like `work`, with a worker for each mailbox or pattern. A stop, or the end of one worker, stops them all.

        The options apply to each worker. To give one its own, pass `Handler(function, concurrency=2)`. The call owns
        its process if any worker has a time limit, unless `own_process` says otherwise.
        """
        admitting = admitting_call(self._transport.endpoint, handlers, options, own_process, stop is not None)
        with _jobs.reporting_ending(), admitting as (plans, owner):
            self._run_workers(plans, stop, owner)

    def _run_workers(self, plans: list[_jobs.WorkPlan], stop: StopEvent | None, owner: Owner | None) -> None:
        workers = [Worker(self._transport, self._tracer, plan, owner) for plan in plans]
        self._workers.update(dict.fromkeys(workers, os.getpid()))
        try:
            if self._is_closing:
                for worker in workers:
                    worker.has_ended.set()
                raise make_closed_error()
            run_workers(workers, stop, owner)
        finally:
            for worker in workers:
                worker.caches.close()
                del self._workers[worker]

    def receive(
        self, mailbox: str, *, max_messages: int = 1, wait: Duration = 0, **options: Unpack[ReceiveOptions]
    ) -> list[Message]:
        """Lease messages of a mailbox or a pattern.

        Args:
            max_messages: How many messages to return at most, up to 100.
            wait: How long to wait for the first. The list is empty if none arrives.
        """
        deadline = read_clock() + to_seconds("wait", wait)
        while True:
            found = self._transport.perform(_calls.receive(mailbox, max_messages, deadline - read_clock(), options))
            if found or read_clock() >= deadline:
                return [Message(document, self._transport, self._tracer) for document in found]

    def ack(self, *messages: Message | str) -> None:
        """Acknowledge several messages or handles together."""
        for call in _calls.settle("ack", messages):
            self._transport.perform(call)

    def open_body(self, message: Contents) -> BinaryIO:
        """Return the body of any message as a binary file. A large body is intact only if it can be read to its end."""
        if not message.is_large:
            return io.BytesIO(message.body)
        return self._transport.open_download(_calls.download(message))

    def ensure_mailbox(
        self, mailbox: str, *, signed: bool = False, prolong: bool = False, **settings: Unpack[MailboxSettings]
    ) -> Mailbox:
        """Create a mailbox that this service receives from, or change the named settings.

        Args:
            signed: A new mailbox requires senders to sign each message.
            prolong: A longer TTL also applies to the waiting messages.
        """
        return self._transport.perform(_calls.ensure_mailbox(mailbox, signed, prolong, settings))

    def show_mailbox(self, mailbox: str) -> Mailbox:
        return self._transport.perform(_calls.show_mailbox(mailbox))

    def mailboxes(self, pattern: str | None = None) -> Iterator[Mailbox]:
        """List the mailboxes that this service may see, by name."""
        page, after = self._transport.perform(_calls.list_mailboxes(pattern, None))
        yield from page
        while after:
            page, after = self._transport.perform(_calls.list_mailboxes(pattern, after))
            yield from page

    def purge_mailbox(self, mailbox: str, *, states: Iterable[State] | None = None) -> int:
        """Delete the messages in some states, or all messages, and return their number."""
        return self._transport.perform(_calls.purge_mailbox(mailbox, states))

    def delete_messages(self, mailbox: str, seqs: Iterable[int], *, leased: bool = False) -> Deleted:
        """Delete messages by their numbers, in any state. Only the owner of the mailbox may do that.

        Messages that are already gone are ignored. Those that a receiver holds stay, unless `leased` is true.
        """
        calls = _calls.delete_messages(mailbox, seqs, leased)
        return _calls.add_up_deleted([self._transport.perform(call) for call in calls])

    def delete_mailbox(self, mailbox: str) -> None:
        """Delete a mailbox with all its messages."""
        self._transport.perform(_calls.delete_mailbox(mailbox))

    def peek(self, mailbox: str, *, states: Iterable[State] | None = None) -> Iterator[StoredMessage]:
        """List messages without leasing them. `states` can be "ready", "leased", "delayed", "waiting", "dead" or
        "retained"."""
        wanted = _calls.list_states(states)
        page, after = self._transport.perform(_calls.peek(mailbox, wanted, None))
        yield from page
        while after:
            page, after = self._transport.perform(_calls.peek(mailbox, wanted, after))
            yield from page

    def dead_letters(self, mailbox: str) -> Iterator[StoredMessage]:
        """List the dead letters of a mailbox, with their bodies and last errors."""
        return self.peek(mailbox, states=["dead"])

    def requeue(self, mailbox: str, seqs: Iterable[int]) -> Requeued:
        """Move dead letters back into their mailbox. Numbers that are not those of dead letters are ignored."""
        calls = _calls.move_dead_letters("requeue", mailbox, seqs)
        return _calls.add_up([self._transport.perform(call) for call in calls])

    def retry_now(self, mailbox: str, seqs: Iterable[int]) -> int:
        """Make messages ready that wait for a backoff or were postponed, and return their number.

        They keep their attempts and failures. Other numbers are ignored, and a sender's own delay stays.
        """
        return sum(self._transport.perform(call) for call in _calls.retry_now(mailbox, seqs))

    def retry_all_now(self, mailbox: str) -> int:
        """Like `retry_now`, for all messages that wait for a retry."""
        return self._transport.perform(_calls.retry_all_now(mailbox))

    def discard_dead(self, mailbox: str, seqs: Iterable[int]) -> int:
        """Delete dead letters, and return their number."""
        calls = _calls.move_dead_letters("discard", mailbox, seqs)
        return _calls.add_up([self._transport.perform(call) for call in calls]).messages

    def cancel_sent(self, mailbox: str, ids: Iterable[str]) -> int:
        """Delete delayed messages that this service has sent, by the `id` of their `Sent`, and return their number.

        Messages that are due or already cancelled do not count. A restore can bring a cancelled message back.
        """
        return sum(self._transport.perform(call) for call in _calls.cancel_sent(mailbox, ids))

    def cancel_scheduled(self, mailbox: str, seqs: Iterable[int]) -> int:
        """Like `cancel_sent`, for the owner of the mailbox. To list the messages, peek at the state "delayed"."""
        return sum(self._transport.perform(call) for call in _calls.cancel_scheduled(mailbox, seqs))

    def replay(
        self, mailbox: str, *, start: str | int | datetime | None = None, follow: bool = False, strict: bool = False
    ) -> Iterator[StoredMessage]:
        """Read a mailbox like a log. It has acknowledged messages only if its setting `keep` retains them.

        Args:
            start: The `cursor` of the last handled message, a sequence number, or a time.
            follow: Wait for new messages without an end, also through outages.
            strict: Also raise an error at the gap of a cancelled, purged or discarded message.
        """
        replay = _calls.Replay(mailbox, start, follow, strict)
        while not replay.has_ended:
            try:
                page = self._transport.perform(replay.build_next_call())
            except SealMQError as error:
                if not replay.outlasts(error):
                    raise
                time.sleep(1)
            else:
                yield from page
