"""The tests supply the cluster and a folder through the environment."""

import os
from pathlib import Path

FOLDER = Path(os.environ["MAILER_FOLDER"])
OPTIONS = {"join": os.environ["MAILER_JOIN"], "stall_timeout": 3, "backoff": (0.01, 0.01)}
SHARED = {"data": FOLDER / "ring-data", "shared": True, "shards": 2}

ALLOWED_HOSTS = ["127.0.0.1"]
DATABASES = {
    "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": FOLDER / "db", "CONN_MAX_AGE": None}
}
INSTALLED_APPS = ["libring.django"]
ROOT_URLCONF = "mailer.urls"
SECRET_KEY = "for tests"
TASKS = {
    "default": {"BACKEND": "libring.django.RingBackend", "QUEUES": [], "OPTIONS": OPTIONS},
    "listed": {"BACKEND": "libring.django.RingBackend", "QUEUES": ["a", "b"], "OPTIONS": OPTIONS},
    "shared": {"BACKEND": "libring.django.RingBackend", "OPTIONS": SHARED},
    "immediate": {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"},
}
TIME_ZONE = "Asia/Tokyo"

if handler := os.environ.get("MAILER_LOG"):
    LOGGING = {
        "version": 1,
        "disable_existing_loggers": False,
        "handlers": {"own": {"class": f"mailer.log.{handler}", "level": "WARNING"}},
        "root": {"handlers": ["own"]},
    }
