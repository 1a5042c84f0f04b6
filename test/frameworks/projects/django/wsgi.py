from django.core.wsgi import get_wsgi_application

from messaging import get_client

application = get_wsgi_application()
get_client()
