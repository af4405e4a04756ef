"""The clients that adapters open. Their users cannot open a new one, so the handle does that."""

from __future__ import annotations

from libring._native.reports import logger
from libring.sync import Node, ProcessNode
from libring.sync._blocking import background
from libring.sync._process_node import this_process


class Client(Node):
    """An adapter's client of one cluster."""

    _is_outdated = False

    @property
    def is_outdated(self) -> bool:
        """Whether its cluster has been replaced. It stays true after the client has closed."""
        if not self._is_outdated and self._node.is_cluster_replaced:
            self._is_outdated = True
        return self._is_outdated


class ClientHandle(ProcessNode):
    """Stands for a client of whichever cluster answers at its addresses."""

    _node_class = Client

    def _open(self, wait: float | None) -> Node:
        slot = this_process().slot(self)
        if (node := slot.node) is not None:
            if not is_outdated(node):
                return node
            if background.run(slot.retire(node)):
                logger.warning("the cluster was recreated or restored; opening a new client")
        return super()._open(wait)


def is_outdated(node: Node) -> bool:
    """Whether the adapter must get its node anew, and restart what ran on this one.

    It is false for a node that the program has given to the adapter.
    """
    return isinstance(node, Client) and node._node.core.loop is not None and node.is_outdated
