"""The tasks in Django's admin. Viewing, retrying and cancelling each have a permission."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from django.contrib import admin, messages
from django.db import connections
from django.utils.html import format_html_join
from django.utils.safestring import mark_safe

from . import _records
from ._frames import name_last_error
from ._settings import map_queues, read_settings
from ._task_message import is_identifier
from .models import TaskRecord


class _MailboxFilter(admin.SimpleListFilter):
    """It takes its choices from the settings, because Django's own filter would read every record."""

    title = parameter_name = "mailbox"

    def lookups(self, request: Any, model_admin: Any) -> list[tuple[str, str]]:
        return [(mailbox, mailbox) for mailbox in map_queues()]

    def queryset(self, request: Any, queryset: Any) -> Any:
        return queryset.filter(mailbox=self.value()) if self.value() in map_queues() else queryset


class TaskAdmin(admin.ModelAdmin):
    list_display = ("show_id", "path", "state", "mailbox", "attempts", "show_last_error", "changed_at")
    list_filter = ("state", _MailboxFilter)
    search_fields = ("path",)
    search_help_text = "An id, or a part of a task's name"
    ordering = ("-changed_at",)
    show_full_result_count = False
    actions = ("retry_tasks", "cancel_tasks")
    fields = readonly_fields = (
        *("show_id", "path", "state", "mailbox", "priority", "attempts", "enqueued_at", "run_after", "started_at"),
        *("last_attempted_at", "finished_at", "show_errors"),
    )

    def get_queryset(self, request: Any) -> Any:
        return super().get_queryset(request).defer("return_value")

    def get_search_results(self, request: Any, queryset: Any, search_term: str) -> Any:
        if is_identifier(search_term.strip()):
            return queryset.filter(id=search_term.strip()), False
        return super().get_search_results(request, queryset, search_term)

    def has_add_permission(self, request: Any) -> bool:
        return False

    def has_change_permission(self, request: Any, obj: Any = None) -> bool:
        return False

    def has_delete_permission(self, request: Any, obj: Any = None) -> bool:
        """A record is what keeps a copy of its task from running."""
        return False

    def has_retry_permission(self, request: Any) -> bool:
        return bool(request.user.has_perm("sealmq.retry_taskrecord"))

    def has_cancel_permission(self, request: Any) -> bool:
        return bool(request.user.has_perm("sealmq.cancel_taskrecord"))

    @admin.display(description="id")
    def show_id(self, record: TaskRecord) -> str:
        return str(record.id.hex)

    @admin.display(description="last error")
    def show_last_error(self, record: TaskRecord) -> str | None:
        return " ".join(word.rpartition(".")[2] for word in name_last_error(record.errors).split()) or None

    @admin.display(description="errors, newest first")
    def show_errors(self, record: TaskRecord) -> Any:
        tracebacks = ([error["traceback"]] for error in reversed(record.errors))
        return format_html_join(mark_safe("<hr>"), "<pre>{}</pre>", tracebacks) or "-"

    @admin.action(description="Retry selected tasks", permissions=["retry"])
    def retry_tasks(self, request: Any, queryset: Any) -> None:
        refusal = "Only a dead or lost task can be retried."
        self._change_tasks(request, queryset, _records.ask_for_retry, "Marked for a retry", refusal)

    @admin.action(description="Cancel selected tasks", permissions=["cancel"])
    def cancel_tasks(self, request: Any, queryset: Any) -> None:
        refusal = "A task that is running, has succeeded or was cancelled stays as it is."
        self._change_tasks(request, queryset, _records.cancel_task, "Cancelled", refusal)

    def _change_tasks(
        self, request: Any, queryset: Any, change: Callable[[Any, str], bool], outcome: str, refusal: str
    ) -> None:
        db, changed, unchanged = connections[read_settings().database], 0, 0
        for record in queryset.only("path"):
            if change(db, record.id.hex):
                self.log_change(request, record, outcome)
                changed += 1
            else:
                unchanged += 1
        if changed:
            self.message_user(request, f"{outcome}: {changed}.", messages.SUCCESS)
        if unchanged:
            self.message_user(request, f"Left out: {unchanged}. {refusal}", messages.WARNING)


admin.site.register(TaskRecord, TaskAdmin)
