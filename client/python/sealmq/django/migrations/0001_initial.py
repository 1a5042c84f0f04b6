"""Creates the tables, or adopts them. The reversal drops nothing, because they may hold unsent messages."""

from typing import Any, ClassVar

from django.db import migrations

from sealmq.django._tables import ensure_tables


def create_tables(apps: object, schema_editor: Any) -> None:
    ensure_tables(schema_editor.connection)


class Migration(migrations.Migration):
    initial = True
    operations: ClassVar[list[Any]] = [migrations.RunPython(create_tables, migrations.RunPython.noop)]
