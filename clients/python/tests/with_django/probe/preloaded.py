"""The example's application, with a connection to taskd that is open when gunicorn forks."""

from shop.wsgi import application as application

from .tasks import connection_id

connection_id.enqueue()
