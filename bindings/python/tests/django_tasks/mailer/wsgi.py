"""An application that opens its client before the server forks."""

from django.core.wsgi import get_wsgi_application

from mailer.tasks import echo

application = get_wsgi_application()
echo.enqueue()
