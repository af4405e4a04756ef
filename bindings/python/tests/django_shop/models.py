"""The table of orders."""

import uuid

from django.db import models


class Order(models.Model):  # type: ignore[misc]
    id = models.UUIDField(primary_key=True, default=uuid.uuid4)
    number = models.TextField(unique=True)
    created = models.DateTimeField(auto_now_add=True)
