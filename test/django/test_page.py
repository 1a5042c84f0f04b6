"""Runs docs/start/django.md as it is printed, except that the package is installed already."""

import json
import re
import signal

import pytest
from helpers import PATIENCE, eventually

from conftest import HERE, needs_tasks, read_blocks

PAGE = "start/django.md"
TEXT = (HERE / "../../docs" / PAGE).read_text()
ADDITIONS = re.findall(r"Add this to\s`(\S+)`:\n\n```python\n(.*?)^```", TEXT, re.M | re.S)


@needs_tasks
@pytest.mark.parametrize("after_tutorial", [False, True])
def test_the_page(project, after_tutorial):
    if after_tutorial:
        project.start("sealmq dev --nodes 1 --port 0 --output json").read()
        project.run(next(block for block in read_blocks("start/python.md", "sh") if "service add" in block))
    assert len(ADDITIONS) == TEXT.count("```python")
    assert sum(source.count("\n") for _, source in ADDITIONS[:2]) <= 10
    install, migrate, cluster, enqueue, worker = "".join(read_blocks(PAGE, "sh")).splitlines()
    assert install.startswith("pip install ")

    for name, source in ADDITIONS[:2]:
        project.add(name, source)
    project.run(migrate)
    assert project.start(cluster).read()
    project.run(enqueue)
    working = project.start(worker)
    assert [working.read(), working.read()] == ["working on shop.default", "hello Ann"]
    working.send_signal(signal.SIGTERM)
    assert working.wait(PATIENCE) == 0
    if after_tutorial:
        return

    for name, source in ADDITIONS[2:]:
        project.add(name, source)
    working = project.start_worker()
    project.execute("from shop.tasks import bill; bill.enqueue(17)")
    assert working.read() == "hello customer of order 17"
    project.run("""sealmq mailbox create shop.mails && sealmq send shop.orders '{"order": 18}'""")
    assert json.loads(project.run("sealmq -q recv shop.mails --wait 60s")) == {"order": 18}
    assert project.ask("SELECT array_agg(order_id ORDER BY id) FROM shop_invoice") == [17, 18]
    assert "Ran 1 test" in project.manage("test")
    eventually(lambda: project.attempt("python manage.py sealmq_status").returncode == 0)
    assert project.manage("sealmq_prune") == "deleted 0 keys\n"
