"""Three nodes, as the tests of the cluster have them."""

from cluster.conftest import cluster

__all__ = ["cluster"]
