"""A Celery application, and the means to run its workers."""
