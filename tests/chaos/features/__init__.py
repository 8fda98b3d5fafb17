"""What `--features` can switch on. Each module has one feature, and the ledger that judges it."""

from chaos.features.feature import Feature
from chaos.features.mirror import Mirror
from chaos.features.queues import Queues
from chaos.features.security import Security
from chaos.features.tiering import Tiering
from chaos.features.transactions import Transactions
from chaos.features.validation import Validation

FEATURES: dict[str, type[Feature]] = {
    kind.__name__.lower(): kind for kind in (Security, Tiering, Transactions, Mirror, Queues, Validation)
}
