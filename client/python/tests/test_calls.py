"""What services do, with both clients."""

import asyncio
import contextlib
import enum
import hashlib
import inspect
import io
import pickle
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone

import pytest
from helpers import PATIENCE, eventually, working

import sealmq
import sealmq.aio

LARGE = random.Random(1).randbytes(3_000_000)


def receive(mq, mailbox):
    (message,) = mq.receive(mailbox, wait=PATIENCE)
    return message


@pytest.mark.parametrize("name", ["Client", "Message"])
def test_both_clients_have_the_same_methods(name):
    def describe(kind):
        methods = inspect.getmembers(kind, inspect.isfunction)
        return {n: list(inspect.signature(f).parameters) for n, f in methods if not n.startswith("_")}

    assert describe(getattr(sealmq, name)) == describe(getattr(sealmq.aio, name))


def test_a_message_arrives_with_its_options(shop, billing, box):
    headers = {"tenant": "a,b=%c ü", "empty": ""}
    options = {"idempotency_key": "bestellung-ü", "content_type": "application/json", "headers": headers}
    sent = shop.send(box, '{"n": "ü"}', priority="high", correlation=b"\0\xff", ttl=timedelta(hours=1), **options)
    again = shop.send(box, '{"n": "ü"}', priority="high", correlation=b"\0\xff", ttl=3600, **options)
    assert (sent.duplicate, again.duplicate, again.id) == (False, True, sent.id)

    m = receive(billing, box)
    assert (m.json(), m.headers, m.priority, m.correlation) == ({"n": "ü"}, headers, "high", b"\0\xff")
    assert (m.id, m.sender, m.signed, m.attempt, m.content_type) == (sent.id, "shop", True, 1, "application/json")
    m.extend(timedelta(minutes=1))
    m.ack()
    assert billing.receive(box) == []


def test_a_key_means_the_same_in_a_send_and_a_batch(shop, box):
    shop.send(box, b"", idempotency_key="schlüssel")
    assert shop.send_batch(box, [sealmq.Outgoing(b"", idempotency_key="schlüssel")])[0].duplicate


def test_a_plain_send_has_no_content_type(shop, billing, box):
    shop.send(box, b"")
    m = receive(billing, box)
    assert (m.body, m.content_type, m.is_large) == (b"", None, False)


def test_delays(shop, billing, box):
    at = datetime.now(timezone(timedelta(hours=2))).replace(microsecond=0) + timedelta(hours=1)
    assert abs(shop.send(box, "a", deliver_at=at).due_at - at) < timedelta(seconds=30)
    assert abs(shop.send(box, "b", delay=timedelta(hours=1)).due_at - at) < timedelta(minutes=2)
    assert billing.show_mailbox(box).delayed == 2


def test_compression(shop, billing, box):
    billing.ensure_mailbox(box, opens="compressed")
    shop.send(box, "a" * 100_000, compress=True)
    assert billing.show_mailbox(box).bytes < 50_000
    assert receive(billing, box).text() == "a" * 100_000


@pytest.mark.parametrize(
    ("body", "options", "kind"),
    [
        ({"a": 1}, {}, TypeError),
        (17, {}, TypeError),
        (["text"], {}, TypeError),
        (b"", {"key": "misspelled"}, TypeError),
        (b"", {"idempotency_key": b"bytes"}, TypeError),
        (b"", {"idempotency_key": "secret\r\nX: y"}, sealmq.InvalidRequestError),
        (b"", {"idempotency_key": "secret "}, sealmq.InvalidRequestError),
        (b"", {"idempotency_key": ""}, sealmq.InvalidRequestError),
        (b"", {"delay": -1}, sealmq.InvalidRequestError),
        (b"", {"deliver_at": datetime(2100, 1, 1)}, sealmq.InvalidRequestError),
        (b"", {"headers": {"a": "secret\n"}}, sealmq.InvalidRequestError),
        (b"", {"owner": "shop"}, sealmq.KeyChangedError),
        (LARGE, {}, sealmq.SealMQError),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_bad_send_stores_nothing(shop, billing, box, body, options, kind):
    with pytest.raises(kind) as caught:
        shop.send(box, body, **options)
    assert "secret" not in str(caught.value)
    assert getattr(caught.value, "outcome", "definite") == "definite"
    assert billing.show_mailbox(box).ready == 0


def test_errors(shop, box):
    with pytest.raises(sealmq.NotFoundError) as caught:
        shop.send("billing.missing", b"")
    error = pickle.loads(pickle.dumps(caught.value))
    assert (error.code, error.outcome, error.retryable) == ("not_found", "definite", False)
    assert "ensure_mailbox" in error.hint and error.hint in str(error)
    with pytest.raises(sealmq.PermissionDeniedError):
        shop.receive(box)
    with pytest.raises(sealmq.InvalidRequestError):
        shop.show_mailbox(box + "/messages")


def test_a_batch_of_any_size_keeps_its_order(shop, billing, box):
    bodies = [b"%d" % n for n in range(150)] + [bytes([n]) * 1_000_000 for n in range(9)]
    sent = shop.send_batch(box, iter(bodies))
    assert [stored.message.body for stored in billing.peek(box)] == bodies
    assert [stored.id for stored in billing.peek(box)] == [s.id for s in sent]


def test_a_batch_reports_each_message(shop, billing, box):
    billing.ensure_mailbox(box, max_messages=120)
    with pytest.raises(sealmq.BatchError) as caught:
        shop.send_batch(box, [b"x"] * 250)
    results = caught.value.results
    assert (len(results), caught.value.code, results[-1].code) == (250, "full", "predecessor_failed")
    assert sum(isinstance(r, sealmq.Sent) for r in results) == billing.show_mailbox(box).ready >= 100


@pytest.mark.parametrize(
    "wrap", [bytes, io.BytesIO, lambda b: iter([b[:7], b"", b[7:]])], ids=["bytes", "file", "iter"]
)
def test_large_bodies(shop, billing, box, wrap):
    billing.ensure_mailbox(box, opens="large")
    shop.send(box, wrap(LARGE))
    (stored,) = billing.peek(box)
    for m in (stored.message, receive(billing, box)):
        assert (m.is_large, m.size) == (True, len(LARGE))
        with billing.open_body(m) as body:
            assert hashlib.sha256(body.read()).digest() == hashlib.sha256(LARGE).digest()
        with pytest.raises(sealmq.InvalidRequestError, match="open_body"):
            m.text()


def test_a_failed_stream_is_never_sent_in_part(shop, billing, box):
    def break_after(data):
        yield data
        raise OSError("the disk broke")

    file = io.BytesIO(b"header" + LARGE)
    file.seek(6)
    with pytest.raises(sealmq.SealMQError):
        shop.send(box, file)
    assert file.tell() == 6
    billing.ensure_mailbox(box, opens="large")
    source = break_after(LARGE)
    with pytest.raises(OSError, match="the disk broke"):
        shop.send(box, source)
    with pytest.raises(sealmq.InvalidRequestError, match="already read"):
        shop.send(box, source)
    assert billing.show_mailbox(box).ready == 0


def test_a_file_that_grows_after_its_last_byte_was_sent_is_no_failure(shop, billing, box):
    class Log(io.BytesIO):
        def read(self, size):
            return super().read(size) or b"a new line"

    shop.send(box, Log(b"the first line"))
    assert receive(billing, box).text() == "the first line"


async def cancel_send(mq, mailbox, source, reading):
    sending = asyncio.ensure_future(mq.send(mailbox, source))
    assert await asyncio.to_thread(reading.wait, PATIENCE)
    sending.cancel()
    await asyncio.wait([sending])


def test_a_stream_that_was_cancelled_before_its_first_chunk_is_refused(shop_file, box):
    reading = threading.Event()

    async def produce():
        reading.set()
        yield await asyncio.sleep(PATIENCE, b"body")

    async def main():
        async with sealmq.aio.connect(shop_file) as mq:
            source = produce()
            await cancel_send(mq, box, source, reading)
            with pytest.raises(sealmq.InvalidRequestError, match="already read"):
                await mq.send(box, source)

    asyncio.run(main())


def test_a_cancelled_send_rewinds_its_file_after_the_last_read(shop_file, box):
    reading = threading.Event()

    class SlowFile(io.BytesIO):
        def read(self, size):
            reading.set()
            time.sleep(0.2)
            return super().read(size)

    async def main(file):
        async with sealmq.aio.connect(shop_file) as mq:
            await cancel_send(mq, box, file, reading)

    file = SlowFile(LARGE)
    asyncio.run(main(file))  # It waits for its threads.
    assert file.tell() == 0


def test_each_of_many_handlers_can_have_a_stream(owner, box):
    owner.ensure_mailbox(box, opens="large")
    owner.send(box, LARGE)
    m = receive(owner, box)
    with contextlib.ExitStack() as streams:
        assert [streams.enter_context(owner.open_body(m)).read(1) for _ in range(8)] == [LARGE[:1]] * 8


def test_topics(shop, billing, box):
    topic = "events." + box.split(".")[1]
    billing.ensure_mailbox(topic + ".billing", max_messages=1)
    shop.ensure_mailbox(topic + ".shop")
    published = shop.publish(topic + ".>", "first")
    assert [copy.mailbox for copy in published.recipients if copy.sent] == [topic + ".billing", topic + ".shop"]
    with pytest.raises(sealmq.PublishError) as caught:
        shop.publish(topic + ".>", "second")
    assert [copy.error and copy.error.code for copy in caught.value.published.recipients] == ["full", None]
    assert receive(billing, topic + ".*").text() == "first"


def test_requests_get_their_own_replies(shop, billing, box):
    shop.ensure_mailbox("shop.replies")
    with working(billing, box, lambda m: m.reply(m.body.upper()), concurrency=4), ThreadPoolExecutor(4) as pool:
        replies = pool.map(lambda text: shop.request(box, text, reply_to="shop.replies", timeout=PATIENCE), "abcdefgh")
        assert "".join(reply.text() for reply in replies) == "ABCDEFGH"
    with pytest.raises(sealmq.UnavailableError) as caught:
        shop.request(box, "nobody answers", reply_to="shop.replies", timeout=1)
    assert (caught.value.outcome, caught.value.retryable) == ("unknown", False)


def test_dead_letters(shop, billing, box):
    shop.send_batch(box, ["a", "b"])
    for _ in range(2):
        receive(billing, box).nack(final=True, reason="ü" * 5000 + "\ud800")
    a, b = billing.dead_letters(box)
    assert (a.message.text(), a.dead_reason, a.last_error[:3]) == ("a", "verdict", "üüü")
    assert billing.requeue(box, [a.seq, a.seq, 999]) == sealmq.Requeued(1, 0)
    assert (billing.discard_dead(box, [b.seq]), billing.discard_dead(box, [])) == (1, 0)
    assert [(m.state, m.message.text()) for m in billing.peek(box)] == [("ready", "a")]


def test_a_reject_waits_for_the_backoff_unless_it_names_a_delay(shop, billing, box):
    billing.ensure_mailbox(box, backoff=3600, backoff_max=3600)
    shop.send(box, "a")
    receive(billing, box).nack(fail=True, delay=0)
    receive(billing, box).nack(fail=True)
    assert [(m.state, m.failures) for m in billing.peek(box)] == [("delayed", 2)]


def test_retry_now(shop, billing, box):
    assert billing.ensure_mailbox(box, delivery_rate="6000/m", max_leased=5).settings["delivery_rate"] == "100/s"
    shop.send_batch(box, ["a", "b", "c"])
    for _ in range(3):
        receive(billing, box).nack(delay=3600)
    assert (billing.retry_now(box, []), billing.retry_now(box, [2, 999])) == (0, 1)
    assert billing.retry_all_now(box) == 2
    assert [m.state for m in billing.peek(box)] == ["ready"] * 3


def test_rate_that_lets_the_backlog_expire(shop, billing, box, caplog):
    billing.ensure_mailbox(box, ttl=timedelta(hours=1))
    shop.send_batch(box, ["a", "b", "c"])
    billing.ensure_mailbox(box, delivery_rate="1/m")
    assert "may expire" not in caplog.text
    billing.ensure_mailbox(box, delivery_rate="1/h")
    assert "may expire" in caplog.text


def test_replay(shop, billing, box):
    billing.ensure_mailbox(box, keep=timedelta(hours=1))
    bodies = [b"%d" % n for n in range(1100)]
    shop.send_batch(box, bodies)
    billing.ack(*billing.receive(box, max_messages=10, wait=PATIENCE))
    replayed = list(billing.replay(box))
    assert [stored.message.body for stored in replayed] == bodies
    assert [stored.message.body for stored in billing.replay(box, start=replayed[-2].cursor)] == bodies[-1:]
    assert len(list(billing.replay(box, start=replayed[0].stored_at - timedelta(seconds=1)))) == 1100

    following = billing.replay(box, start=replayed[-1].cursor, follow=True)
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(next, following)
        shop.send(box, "later")
        assert waiting.result(PATIENCE).message.text() == "later"
    billing.ensure_mailbox(box + "-other")
    with pytest.raises(sealmq.ConflictError, match="another mailbox"):
        list(billing.replay(box + "-other", start=replayed[0].cursor))


def test_mailboxes(shop, billing, box):
    created = billing.ensure_mailbox(box + ".sub", lease=timedelta(minutes=2), failures=3, ttl=86400)
    assert (created.created, created.owner, created.settings["failures"]) == (True, "billing", "3")
    assert {"ttl", "backoff_max"} <= created.settings.keys()
    assert not billing.ensure_mailbox(box + ".sub").created
    assert [mailbox.name for mailbox in billing.mailboxes(box + ".>")] == [box + ".sub"]

    shop.send_batch(box, ["ready", sealmq.Outgoing("delayed", delay=3600)])
    with pytest.raises(sealmq.InvalidRequestError):
        billing.purge_mailbox(box, states=[])
    assert (billing.purge_mailbox(box, states=["delayed"]), billing.purge_mailbox(box)) == (1, 1)
    billing.delete_mailbox(box)
    with pytest.raises(sealmq.NotFoundError):
        shop.send(box, b"")


def test_a_string_is_one_sequence_number(billing, box):
    billing.send_batch(box, [b""] * 12)
    eventually(lambda: [m.nack(final=True) for m in billing.receive(box, max_messages=12)] == [])
    with pytest.raises(TypeError):
        billing.discard_dead(box, b"\x01")
    assert billing.discard_dead(box, "12") == 1
    assert [m.seq for m in billing.dead_letters(box)] == list(range(1, 12))


def test_a_member_of_an_enum_is_the_same_key_in_every_call(billing, box):
    class Key(str, enum.Enum):
        ORDER = "order-17"

    billing.send(box, b"", idempotency_key=Key.ORDER)
    again = billing.send_batch(box, [sealmq.Outgoing(b"", idempotency_key=key) for key in (Key.ORDER, "order-17")])
    assert [sent.duplicate for sent in again] == [True, True]
