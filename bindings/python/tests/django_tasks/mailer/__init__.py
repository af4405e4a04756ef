"""A Django project with background tasks."""
