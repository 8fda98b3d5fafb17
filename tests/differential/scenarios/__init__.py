"""What is asked, by subject. Each scenario is a list of requests in the order in which they are sent."""

from differential.scenarios import (
    acls,
    client_metrics,
    cluster,
    consumer_groups,
    groups,
    logins,
    records,
    settings,
    share_groups,
    streams_groups,
    topics,
    transactions,
)
from support.exchange import Step

SCENARIOS: dict[str, list[Step]] = {
    f"{subject}: {name}": steps
    for subject, module in {
        "topics": topics,
        "records": records,
        "settings": settings,
        "client metrics": client_metrics,
        "groups": groups,
        "new groups": consumer_groups,
        "share groups": share_groups,
        "streams groups": streams_groups,
        "transactions": transactions,
        "logins": logins,
        "cluster": cluster,
        "access": acls,
    }.items()
    for name, steps in module.SCENARIOS.items()
}
