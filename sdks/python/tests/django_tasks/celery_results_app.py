"""The Celery application with the result backend of django-celery-results."""

import contextlib
import os
import signal

import django
from celery import signals
from django.conf import settings

settings.configure(
    INSTALLED_APPS=["django_celery_results"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "results.sqlite3"}},
)
django.setup()
os.environ["RESULT_BACKEND"] = "django-db"

from celery_app import app  # noqa: E402, F401


@signals.before_task_publish.connect
def kill_sender_once(**_):
    with contextlib.suppress(FileNotFoundError):
        os.unlink("kill-sender")
        os.kill(os.getpid(), signal.SIGKILL)
