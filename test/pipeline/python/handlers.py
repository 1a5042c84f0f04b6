"""The handlers of the services pricing and billing."""

import json

import sealmq
from psycopg import Connection
from psycopg_pool import ConnectionPool
from sealmq import postgres


def price_order(mq: sealmq.Client, message: sealmq.Message) -> None:
    order = json.loads(message.body)
    body = json.dumps({**order, "cents": 250 * order["quantity"]})
    mq.send("billing.orders", body, step=(message, "bill"), order_key=order["customer"])


def bill_order(pool: ConnectionPool, message: sealmq.Message) -> None:
    order = json.loads(message.body)

    def charge(db: Connection) -> None:
        db.execute("INSERT INTO charges (id, cents) VALUES (%s, %s)", [order["id"], order["cents"]])
        postgres.send(db, "invoices.>", message.body, order_key=order["customer"])

    postgres.handle_once(pool, message, charge)
