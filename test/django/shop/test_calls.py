"""Django's tests of the tables and the two calls. test_tables.py runs them."""

from contextlib import suppress
from types import SimpleNamespace

import sealmq
from django.db import DatabaseError, connection, connections, transaction
from django.test import TestCase, TransactionTestCase
from sealmq import postgres

from shop.models import Invoice

MESSAGE = SimpleNamespace(inbox_key="shop.orders partner 17")
BODY = '{"text": "a\\\\b %s \\u00fc ü"}'


def read_column(column, table):
    with connection.cursor() as cursor:
        cursor.execute(f'SELECT {column} FROM "Our %schema".{table}')
        return [row[0] for row in cursor.fetchall()]


def bill(db):
    Invoice.objects.create(order_id=17)
    postgres.send(db, "shop.mails", BODY)


class Calls:
    def setUp(self):
        self.assert_count(0)

    def assert_count(self, count):
        counts = Invoice.objects.count(), len(read_column("id", "outbox")), len(read_column("key", "inbox"))
        self.assertEqual(counts, (count,) * 3)

    def test_a_message_takes_effect_once(self):
        postgres.handle_once(connection, MESSAGE, bill, isolation="serializable")
        postgres.handle_once(connections["default"], MESSAGE, bill)
        self.assert_count(1)
        self.assertEqual(bytes(read_column("body", "outbox")[0]).decode(), BODY)

    def test_a_send_needs_a_transaction(self):
        with self.assertRaisesRegex(sealmq.InvalidRequestError, "not in a transaction"):
            postgres.send(connection, "shop.mails", "")
        with transaction.atomic():
            postgres.send(connection, "shop.mails", b"\0\xff")
        self.assertEqual(bytes(read_column("body", "outbox")[0]), b"\0\xff")

    def test_an_open_transaction_is_refused(self):
        with self.assertRaisesRegex(sealmq.InvalidRequestError, "already open"), transaction.atomic():
            postgres.handle_once(connection, MESSAGE, bill)

    def test_a_spoilt_transaction_is_no_success(self):
        def catch_error(db):
            bill(db)
            with suppress(DatabaseError), db.cursor() as cursor:
                cursor.execute("SELECT 1/0")

        for handler in (catch_error, lambda db: (bill(db), transaction.set_rollback(True))):
            with self.assertRaisesRegex(sealmq.InvalidRequestError, "has failed or has ended"):
                postgres.handle_once(connection, MESSAGE, handler)
            self.assert_count(0)

    def test_bad_input_names_its_cause(self):
        with transaction.atomic():
            with self.assertRaisesRegex(sealmq.InvalidRequestError, "destination must"):
                postgres.send(connection, "Shop", "")
            self.assert_count(0)  # The transaction goes on.
        with self.assertRaisesRegex(sealmq.ConfigError, "no inbox"):
            postgres.handle_once(connection, MESSAGE, bill, schema="sealmq")


class InATestCase(Calls, TestCase):
    pass


class InATransactionTestCase(Calls, TransactionTestCase):
    def test_a_locked_key_is_postponed(self):
        other = connection.copy()
        self.addCleanup(other.close)
        with other.cursor() as cursor:
            cursor.execute(f"""BEGIN; INSERT INTO "Our %schema".inbox VALUES ('{MESSAGE.inbox_key}')""")
        with self.assertRaises(sealmq.NotNow):
            postgres.handle_once(connection, MESSAGE, bill)


class WithFewApplications(Calls, TransactionTestCase):
    available_apps = ["shop", "sealmq.django"]
