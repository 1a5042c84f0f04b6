"""Statements in a form for every driver, and the errors that both tables share."""

from __future__ import annotations

import shlex
from dataclasses import dataclass, field

from .._errors import SealMQError, make_argument_error, make_config_error

DEFAULT_SCHEMA = "sealmq"
"""It has no quotes, unlike a schema that the caller has named."""


@dataclass(frozen=True)
class Statement:
    """SQL with a `?` for each value, and with `{schema}` for the schema."""

    template: str
    schema: str = ""
    values: tuple[object, ...] = field(default=(), repr=False)

    def format_with_percents(self) -> str:
        return self.template.replace("?", "%s").replace("{schema}", self.schema.replace("%", "%%"))

    def format_with_numbers(self) -> str:
        first, *rest = self.template.split("?")
        numbered = first + "".join(f"${number}{part}" for number, part in enumerate(rest, 1))
        return numbered.replace("{schema}", self.schema)


def quote_schema(name: object) -> str:
    if name is None:
        return DEFAULT_SCHEMA
    if not isinstance(name, str) or not name or "\0" in name:
        raise make_argument_error("the option schema must be a name")
    return '"' + name.replace('"', '""') + '"'


def find_driver_error(error: BaseException) -> BaseException:
    """Return the error that SQLAlchemy or Django has wrapped, or else the error itself."""
    if type(error).__module__ == "django.db.utils":
        return error.__cause__ or error
    return getattr(error, "orig", None) or error


def find_state(error: BaseException) -> str:
    """Return the SQLSTATE of an error, or "" if it is not from the server."""
    cause = find_driver_error(error)
    return str(getattr(cause, "sqlstate", None) or getattr(cause, "pgcode", None) or "")


def explain_setup(error: BaseException, table: str, schema: str) -> SealMQError | None:
    """Return the error for a missing table or grant, if that is the cause. `quote_schema` has made the schema."""
    state, command = find_state(error), "sealmq outbox init"
    name = schema.removeprefix('"').removesuffix('"').replace('""', '"')
    if name != DEFAULT_SCHEMA:
        command += f" --schema {shlex.quote(name)}"
    if state in ("42P01", "3F000"):
        hint = f"Create it with {command}, or name its schema with the option schema"
        return make_config_error(f"the database has no {table} in this schema", hint)
    if state == "42501":
        hint = f"Grant that with: {command} --app-role ROLE"
        return make_config_error(f"the database's role may not use the {table}", hint)
    return None
