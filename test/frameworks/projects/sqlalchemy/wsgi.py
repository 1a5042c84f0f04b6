from app import app as application  # noqa: F401  # gunicorn looks for this name.
from app import get_client

get_client()
