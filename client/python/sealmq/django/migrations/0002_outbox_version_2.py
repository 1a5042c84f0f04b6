"""Upgrades the tables to version 2. The reversal leaves them, and the calls of version 1 work with them."""

from typing import Any, ClassVar

from django.db import migrations

from sealmq.django._tables import ensure_tables


def upgrade_tables(apps: object, schema_editor: Any) -> None:
    ensure_tables(schema_editor.connection)


class Migration(migrations.Migration):
    dependencies: ClassVar[list[Any]] = [("sealmq", "0001_initial")]
    operations: ClassVar[list[Any]] = [migrations.RunPython(upgrade_tables, migrations.RunPython.noop)]
