"""A channel layer for Django Channels: `"BACKEND": "libring.channels.RingChannelLayer"`."""

from importlib.util import find_spec

if find_spec("channels") is None:
    raise ImportError("libring.channels needs Channels 4.2.1 or later: pip install channels")

from libring._startup import start_with_server
from libring.channels._layer import RingChannelLayer

__all__ = ["RingChannelLayer"]

start_with_server()
