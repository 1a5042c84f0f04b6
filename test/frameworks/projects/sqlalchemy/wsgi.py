from app import app as application  # noqa: F401  # gunicorn looks for this name.
from messaging import get_client

get_client()
