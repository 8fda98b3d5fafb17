"""The cores and the memory budget that a server gets for one start.

People run servers on other machines than the one that tests them. So each start draws both, unless the test sets them.
"""

import random

CORES = (1, 2, 3, 8, 32)
# The smallest that a server derives, the one of a small machine, and one of a large machine.
BUDGETS = (32 << 20, 96 << 20, 1 << 30)
CHOICES = {"chronik.cores": CORES, "chronik.memory.bytes": BUDGETS}

_chance: random.Random | None = None


def draw_from(seed: str | None) -> None:
    """The following starts draw from this seed. Without one, servers fit themselves to this machine."""
    global _chance
    _chance = None if seed is None else random.Random(seed)


def variables(decided: set[str]) -> dict[str, str]:
    """For the environment of a server, apart from the keys that its test has decided."""
    if _chance is None:
        return {}
    drawn = {key: _chance.choice(values) for key, values in CHOICES.items()}
    return {key.upper().replace(".", "_"): str(value) for key, value in drawn.items() if key not in decided}
