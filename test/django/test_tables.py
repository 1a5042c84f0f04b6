"""Tests the checks, the migration and the relay's command."""

import os
import re
import secrets
import subprocess
import sys
from pathlib import Path

import pytest
from helpers import eventually

from conftest import HAS_TASKS, SERVER, TASKS

# Each of these must fail the check, which has no credentials and no database.
MISTAKES = {
    "SEALMQ = {'DATABASE': 'other'}": "DATABASES does not have",
    "SEALMQ = {'SCHEME': 'shop'}": "unknown key 'SCHEME'",
    "SEALMQ = {'HANDLERS': {'shop.orders': 'shop.absent'}}": "cannot be imported",
}
if HAS_TASKS:
    MISTAKES |= {
        "DATABASES['default']['ENGINE'] = 'django.db.backends.sqlite3'": "needs PostgreSQL",
        "del TASKS['default']['OPTIONS']": "needs PREFIX",
        "TASKS['default']['QUEUES'] = ['default', 'Mails']": "the queue 'Mails'",
        "TASKS['second'] = TASKS['default']": "more than one",
        "INSTALLED_APPS.pop()": "INSTALLED_APPS",
    }
else:
    MISTAKES[TASKS] = "needs Django 6.0"


def test_only_the_application_imports_django():
    source = "import sys, sealmq.aio.postgres, sealmq.testing; sys.exit('django' in sys.modules)"
    subprocess.run([sys.executable, "-c", source], check=True)


def test_the_check_names_each_mistake(project):
    project.install("DATABASES['default']['PORT'] = 'none'")
    if HAS_TASKS:  # Django checks the backends only in a project whose start imports a task.
        project.add("shop/models.py", "import django.tasks")
    project.manage("check")
    settings = project.directory / "mysite/settings.py"
    right = settings.read_text()
    for mistake, cause in MISTAKES.items():
        settings.write_text(right + mistake)
        assert re.search(rf"\(sealmq.E00\d\) .*{cause}", project.refuse("check")), mistake


@pytest.mark.parametrize("runner", ["python manage.py test", "python -m pytest --ds mysite.settings --nomigrations"])
def test_tests_get_empty_tables_and_both_calls(project, runner):
    project.install("SEALMQ['SCHEMA'] = 'Our %schema'")
    target = "shop/test_calls.py" if "pytest" in runner else "shop.test_calls"
    assert re.search("Ran 16 tests|16 passed", project.run(f"{runner} {target}"))


def test_the_server_logs_no_body_of_a_failed_send(project):
    project.install("SEALMQ['SCHEMA'] = 'never_migrated'")
    project.execute("""
import pytest, sealmq.postgres
from django.db import connection, transaction
with pytest.raises(sealmq.ConfigError, match="no outbox"), transaction.atomic():
    sealmq.postgres.send(connection, "shop.mails", "confidential")
""")
    log = Path(os.environ["SERVER_LOG"]).read_text()
    assert "never_migrated" in log
    assert "confidential" not in log and b"confidential".hex() not in log


def test_the_migration_adopts_tables_and_drops_nothing(project):
    other = f"{project.name}_other"
    project.database.execute(f"CREATE DATABASE {other}")
    project.install(f"DATABASES['other'] = DATABASES['default'] | {{'NAME': {other!r}}}")
    project.run(f"sealmq outbox init --database '{project.url}'")
    project.database.execute("INSERT INTO sealmq.outbox (destination, body) VALUES ('shop.orders', '')")
    for arguments in ("migrate", "flush --no-input", "migrate sealmq zero", "makemigrations --check"):
        project.manage(arguments)
    assert project.ask("SELECT count(*) FROM sealmq.outbox") == 1
    project.manage("migrate --database other")
    other_url = SERVER._replace(path=f"/{other}").geturl()
    assert "outbox init" in project.attempt(f"sealmq outbox status --database '{other_url}'").stdout


def test_the_advice_of_the_status_works_as_printed(project, mq):
    project.install()
    project.manage("migrate")
    project.database.execute("""UPDATE sealmq.outbox_state SET history = '{"loss":{"until":"2026-01-01T00:00:00Z"}}'""")
    advice = project.attempt("python manage.py sealmq_outbox status").stdout.split("run: ")[1].splitlines()[0]
    assert advice == "python manage.py sealmq_outbox accept --loss"
    project.run(advice)
    project.manage("sealmq_outbox status")


def test_the_relay_has_its_own_role_and_the_options_of_the_database(project, mq):
    role, password = f"relay: {project.name}", f"it's a \\ @{secrets.token_hex(8)}"
    project.database.execute(f'CREATE ROLE "{role}" LOGIN PASSWORD $${password}$$')
    project.install("DATABASES['default']['OPTIONS'] = {'keepalives': 1}")
    project.manage("migrate")
    project.configure(f"SEALMQ['RELAY_DATABASE'] = {{'USER': {role!r}, 'PASSWORD': {password!r}}}")
    project.manage("migrate")
    mq.ensure_mailbox("shop.mails")
    relay = project.start_relay()
    project.database.execute("INSERT INTO sealmq.outbox (destination, body) VALUES ('shop.mails', 'hello')")
    assert eventually(lambda: mq.receive("shop.mails", wait=1))[0].text() == "hello"
    users = "SELECT array_agg(DISTINCT usename::text) FROM pg_stat_activity WHERE application_name = 'sealmq outbox'"
    assert project.ask(f"{users} AND datname = current_database()") == [role]
    arguments = project.run(f"ps -ww -o args= -p {relay.pid}")
    assert arguments.endswith("sealmq outbox relay --schema=sealmq\n")
    assert password[-16:] not in project.read_log()

    # The server has no TLS.
    project.configure("DATABASES['default']['OPTIONS'] = {'sslmode': 'require', 'sslcrl': 'revoked.pem'}")
    assert "cannot apply the database's option sslcrl" in project.refuse("sealmq_outbox status")
    project.configure("SEALMQ['RELAY_DATABASE']['OPTIONS'] = {'sslcrl': None}")
    project.environment["PGSSLMODE"] = "disable"
    assert "TLS" in project.refuse("sealmq_outbox status")


def test_a_role_that_may_not_create_schemas_learns_what_it_needs(project):
    role = project.name
    project.database.execute(f"CREATE ROLE {role} LOGIN PASSWORD 'secret'; GRANT CREATE ON SCHEMA public TO {role}")
    project.install(f"DATABASES['default'] |= {{'USER': {role!r}, 'PASSWORD': 'secret'}}")
    project.database.execute(re.search("an administrator run: (.*)", project.refuse("migrate"))[1])
    project.manage("migrate")
    assert project.ask("SELECT count(*) FROM sealmq.outbox") == 0


def test_a_worker_explains_wrong_credentials(project):
    project.install("SEALMQ['HANDLERS'] = {'shop.orders': 'builtins.print'}\nSEALMQ['CREDENTIALS'] = 'absent.toml'")
    refusal = project.refuse("sealmq_worker")
    assert "absent.toml does not exist" in refusal
    assert "{" not in refusal.splitlines()[-1]
    project.configure("SEALMQ['CREDENTIALS'] = '-----BEGIN SEALMQ secret'")
    refusal = project.refuse("check")
    assert "$SEALMQ_CREDENTIALS" in refusal
    assert "secret" not in refusal
