"""Creates, upgrades and empties the tables. Their SQL is that of `sealmq outbox init --print`."""

from __future__ import annotations

from typing import Any

from django.core.management.base import CommandError
from django.db import transaction

from ..postgres._statements import quote_schema
from ._program import read_output
from ._settings import read_settings

_LACKS_GRANTS = """SELECT NOT has_schema_privilege(oid, to_regnamespace(%(schema)s), 'USAGE')
    OR NOT has_table_privilege(oid, %(schema)s || '.outbox_state', 'UPDATE')
FROM pg_roles WHERE rolname = %(role)s"""


def ensure_tables(connection: Any) -> None:
    """Create or upgrade the tables, and add the relay's grants, if this is the configured database."""
    chosen = read_settings()
    if connection.alias != chosen.database or connection.vendor != "postgresql":
        return
    schema, role = quote_schema(chosen.schema), chosen.relay_database.get("USER")
    printing = ("outbox", "init", "--print", f"--schema={chosen.schema}")
    with transaction.atomic(connection.alias), connection.cursor() as cursor:
        cursor.execute("SELECT to_regnamespace(%s)::text, to_regclass(%s)::text", [schema, f"{schema}.outbox_tasks"])
        has_schema, are_current = cursor.fetchone()
        if not has_schema:
            _check_right_to_create(cursor, schema)
        if not are_current:
            cursor.execute(read_output(*printing))
        # A developer's server may lack the role.
        cursor.execute(_LACKS_GRANTS, {"schema": schema, "role": role})
        if cursor.fetchone() == (True,):
            cursor.execute(read_output(*printing, f"--relay-role={role}"))


def ensure_identity(connection: Any) -> None:
    """Give the configured database its identity, unless it has one, or is migrated to a time before the records."""
    if connection.alias == read_settings().database and connection.vendor == "postgresql":
        with connection.cursor() as cursor:
            cursor.execute("SELECT to_regclass('sealmq_database')")
            if cursor.fetchone()[0]:
                cursor.execute("INSERT INTO sealmq_database VALUES (1, gen_random_uuid()) ON CONFLICT DO NOTHING")


def _check_right_to_create(cursor: Any, schema: str) -> None:
    cursor.execute("SELECT has_database_privilege(current_database(), 'CREATE'), quote_ident(current_user)")
    may_create, role = cursor.fetchone()
    if not may_create:
        raise CommandError(
            "SealMQ's tables need a schema, which the database's role may not create. "
            f"Let an administrator run: CREATE SCHEMA {schema} AUTHORIZATION {role}"
        )


def empty_tables(connection: Any) -> None:
    """Delete the messages, the inbox's keys and the records, if this is the configured database."""
    chosen = read_settings()
    if connection.alias == chosen.database and connection.vendor == "postgresql":
        schema = quote_schema(chosen.schema)
        names = ("outbox", "outbox_sent", "outbox_attempts", "outbox_tasks", "inbox")
        tables = (f"{schema}.{name}" for name in names)
        with connection.cursor() as cursor:
            cursor.execute(f"TRUNCATE {', '.join(tables)}, sealmq_task")
