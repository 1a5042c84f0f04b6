"""A Django project with one task, for the queue that $BENCH_SYSTEM names."""
