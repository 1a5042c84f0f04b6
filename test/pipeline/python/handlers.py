"""The handlers of the services pricing and billing."""

import json

import sealmq
from psycopg_pool import ConnectionPool


def price_order(mq: sealmq.Client, message: sealmq.Message) -> None:
    order = json.loads(message.body)
    body = json.dumps({**order, "cents": 250 * order["quantity"]})
    mq.send("billing.orders", body, step=(message, "bill"), order_key=order["customer"])


def bill_order(pool: ConnectionPool, message: sealmq.Message) -> None:
    order = json.loads(message.body)
    with pool.connection() as db:  # commits at its end, unless there is an exception
        added = db.execute("INSERT INTO sealmq.inbox (key) VALUES (%s) ON CONFLICT DO NOTHING", [message.inbox_key])
        if added.rowcount == 0:
            return
        db.execute("INSERT INTO charges (id, cents) VALUES (%s, %s)", [order["id"], order["cents"]])
        db.execute(
            "INSERT INTO sealmq.outbox (destination, order_key, body) VALUES (%s, %s, %s)",
            ["invoices.>", order["customer"], message.body],
        )
