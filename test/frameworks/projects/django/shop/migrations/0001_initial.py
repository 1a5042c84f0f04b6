import subprocess

from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.RunSQL(subprocess.check_output(["sealmq", "outbox", "init", "--print"], text=True)),
        migrations.CreateModel(
            "Order", [("id", models.BigAutoField(primary_key=True)), ("shipped", models.BooleanField(default=False))]
        ),
        migrations.CreateModel(
            "Invoice", [("id", models.BigAutoField(primary_key=True)), ("order_id", models.IntegerField())]
        ),
    ]
