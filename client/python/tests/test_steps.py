"""Inbox keys, steps and cancelled messages, with both clients. The conformance suite has the cases with a restore."""

import io
import re

import pytest
from helpers import PATIENCE, unwrap

import sealmq


@pytest.fixture
def out(owner, box):
    return owner.ensure_mailbox(f"{box}.out").name


@pytest.fixture
def order(shop, billing, box):
    shop.send(box, "order")
    (message,) = billing.receive(box, wait=PATIENCE)
    return message


def redeliver(mq, message):
    message.nack()
    (again,) = mq.receive(message.mailbox, wait=PATIENCE)
    return again


def test_a_step_is_stored_once_and_its_first_body_wins(billing, order, out):
    assert order.inbox_key == f"{order.mailbox} shop {order.id}"
    first = billing.send(out, "at 1", step=(order, "rechnung ü"))
    again = redeliver(billing, order)
    (second,) = billing.send_batch(out, [sealmq.Outgoing("at 2", step=(unwrap(again), "rechnung ü"))])
    third = billing.send(out, "at 1", step=(again.step_origin, "rechnung ü"))
    results = [(sent.id, sent.duplicate, sent.differs) for sent in (first, second, third)]
    assert results == [(first.id, False, False), (first.id, True, True), (first.id, True, False)]

    (stored,) = billing.peek(out)
    assert stored.message.body == b"at 1"
    assert re.fullmatch(rf"{out} billing t-[0-9a-f]{{32}}", stored.message.inbox_key)


def test_a_delivery_cannot_send_two_bodies_as_one_step(billing, order, out):
    step = (unwrap(order), "item")
    with pytest.raises(sealmq.BatchError, match="own step name") as batch:
        billing.send_batch(out, [sealmq.Outgoing(body, step=step) for body in "aba"])
    assert [getattr(result, "code", None) for result in batch.value.results] == [None, "id_conflict", None]
    with pytest.raises(sealmq.ConflictError, match="own step name"):
        billing.send(out, "c", step=(order, "item"))
    with pytest.raises(sealmq.PublishError, match="own step name"):
        billing.publish(f"{order.mailbox}.*", "d", step=step)
    assert not billing.send(order.mailbox, "b", step=step).duplicate


def test_invalid_steps_store_nothing(billing, order, out):
    (peeked,) = billing.peek(order.mailbox)
    for step in [(order, ""), (order, "ü" * 128), (order, "a\nb"), ("s1.short", "a"), (peeked.message, "a")]:
        with pytest.raises(sealmq.InvalidRequestError):
            billing.send(out, "x", step=step)
    for step in ["bill", (order,), (order, 1)]:
        with pytest.raises(TypeError):
            billing.send(out, "x", step=step)
    with pytest.raises(sealmq.InvalidRequestError):
        billing.send(out, "x", step=(order, "a"), idempotency_key="k")
    with pytest.raises(sealmq.InvalidRequestError, match="stream"):
        billing.send(out, io.BytesIO(b"x"), step=(order, "a"))
    assert list(billing.peek(out)) == []


def test_a_message_from_an_old_sidecar_has_no_made_up_inbox_key():
    with pytest.raises(sealmq.SealMQError, match="Upgrade the sidecar"):
        _ = sealmq.Contents({"mailbox": "box", "sender": "shop", "id": "00"}).inbox_key


def test_delayed_messages_are_cancelled(shop, billing, box):
    first, second, kept = (shop.send(box, "reminder", delay=3600).id for _ in range(3))
    due = shop.send(box, "now").id
    assert billing.cancel_sent(box, [first]) == 0
    assert [shop.cancel_sent(box, ids) for ids in ([first, due], first, [])] == [1, 0, 0]
    seqs = {stored.id: stored.seq for stored in billing.peek(box)}
    with pytest.raises(sealmq.PermissionDeniedError):
        shop.cancel_scheduled(box, [seqs[second]])
    assert billing.cancel_scheduled(box, [seqs[second], seqs[due]]) == 1
    assert [stored.id for stored in billing.peek(box)] == [kept, due]


def test_a_new_cluster_has_no_restore(shop):
    assert shop.last_restore() is None
