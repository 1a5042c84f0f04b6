"""Turns an entry of DATABASES into the variables with which the relay connects."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Mapping
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db import connections

from ._program import build_environment
from ._settings import read_settings

_APPLICATION_NAME = "sealmq outbox"
"""A relay ends the abandoned sessions that have its role and its name, so it must not get the application's name."""

_KEY_BY_SETTING = {"HOST": "host", "PORT": "port", "NAME": "dbname", "USER": "user", "PASSWORD": "password"}
_VARIABLE_BY_KEY = {"user": "PGUSER", "dbname": "PGDATABASE"}

_PASSED = {
    *_KEY_BY_SETTING.values(),
    *("application_name", "connect_timeout", "options", "passfile", "service", "target_session_attrs"),
    *("channel_binding", "pool_max_conns", "require_auth"),
    *("sslcert", "sslcertmode", "sslkey", "sslmode", "sslnegotiation", "sslpassword", "sslrootcert", "sslsni"),
}
_IRRELEVANT = {
    *("client_encoding", "cursor_factory", "isolation_level", "pool", "prepare_threshold", "server_side_binding"),
    *("keepalives", "keepalives_count", "keepalives_idle", "keepalives_interval", "tcp_user_timeout"),
}
"""These tune Django's own connections. The relay sets its own timeouts, and any other option may be a protection."""


def build_relay_environment(max_connections: int | None = None) -> dict[str, str]:
    """Return the variables with which `sealmq outbox` uses the project's database and credentials."""
    variables = build_database_variables(max_connections)
    return build_environment() | variables


def build_database_variables(max_connections: int | None = None) -> dict[str, str]:
    chosen = read_settings()
    db = connections[chosen.database]
    if db.vendor != "postgresql":
        raise ImproperlyConfigured(f"the outbox needs PostgreSQL, and the database {db.alias!r} is {db.display_name}")
    variables = _build_variables(db.settings_dict, chosen.relay_database, max_connections)
    return variables | {"SEALMQ_OUTBOX_WRAPPER": name_command("sealmq_outbox")}


def name_command(name: str) -> str:
    """Return a management command as a hint prints it."""
    script = sys.argv[0] if sys.argv[0].endswith("manage.py") else "manage.py"
    return shlex.join(["python", script, name])


def _build_variables(
    database: Mapping[str, Any], changes: Mapping[str, Any], max_connections: int | None
) -> dict[str, str]:
    """Return the variables for a database with the changes of RELAY_DATABASE. Its OPTIONS are merged."""
    if unknown := sorted(changes.keys() - {*_KEY_BY_SETTING, "OPTIONS"}):
        raise ImproperlyConfigured(f"SEALMQ['RELAY_DATABASE'] has the unknown key {unknown[0]!r}")
    keys = _collect_keys(database) | {"application_name": _APPLICATION_NAME}
    if changes.get("USER"):  # These belong to the application's role.
        for name in ("password", "assume_role"):
            keys.pop(name, None)
    keys |= _collect_keys(changes)
    keys = {name: value for name, value in keys.items() if value not in (None, "") and name not in _IRRELEVANT}
    if max_connections:
        keys["pool_max_conns"] = 1 if str(keys.get("pool_max_conns")) == "1" else max_connections
    if keys.get("gssencmode") in ("disable", "prefer"):
        del keys["gssencmode"]
    if role := keys.pop("assume_role", None):
        escaped = role.replace("\\", "\\\\").replace(" ", "\\ ")
        keys["options"] = f"{keys.get('options', '')} -c role={escaped}".strip()
    if unknown := sorted(keys.keys() - _PASSED):
        raise ImproperlyConfigured(
            f"the relay cannot apply the database's option {unknown[0]}. To connect without it, set it to None in "
            "SEALMQ['RELAY_DATABASE']['OPTIONS']"
        )
    # The relay takes punctuation in these names for a mistyped password, unless they are in variables too.
    names = {variable: str(keys[key]) for key, variable in _VARIABLE_BY_KEY.items() if key in keys}
    return {"SEALMQ_DATABASE": " ".join(f"{name}={_quote(value)}" for name, value in keys.items()), **names}


def _collect_keys(database: Mapping[str, Any]) -> dict[str, Any]:
    settings = {key: database[name] for name, key in _KEY_BY_SETTING.items() if database.get(name)}
    return {**database.get("OPTIONS", {}), **settings}


def _quote(value: object) -> str:
    return "'" + str(value).replace("\\", "\\\\").replace("'", "\\'") + "'"
