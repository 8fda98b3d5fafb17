"""The unit of the Debian package in a virtual machine, as its operator and its clients see it."""

from platforms.machine import Machine
from tiers.platforms import VM_ADDRESS

CONFIG = "/etc/chronik/server.properties"
# What a server logs that was not stopped gracefully.
RECOVERY = "recovered from the journal"


class Service:
    """Has the addresses of a `ChronikBroker`."""

    host, port, metrics_port = VM_ADDRESS, 9092, 9990
    bootstrap = f"{host}:{port}"

    def __init__(self, machine: Machine):
        self.machine = machine

    def install(self, package: str) -> str:
        """What apt prints."""
        return self.machine.run(f"DEBIAN_FRONTEND=noninteractive apt-get install --yes /mnt/{package}")

    def configure(self, properties: dict[str, object] | None = None) -> None:
        """Adds these settings, and one that lets the test's clients in."""
        added = {"advertised.listeners": f"PLAINTEXT://{self.bootstrap}"} | (properties or {})
        self.machine.append(CONFIG, "".join(f"{key}={value}\n" for key, value in added.items()))

    def show(self, *names: str) -> tuple[str, ...]:
        """Properties of the unit."""
        lines = self.machine.run(f"systemctl show chronik --property={','.join(names)}").splitlines()
        found = dict(line.split("=", 1) for line in lines)
        return tuple(found[name] for name in names)

    def log(self, boot: int = 0) -> str:
        """Of the unit. -1 is the boot before this one."""
        return self.machine.run(f"journalctl --unit=chronik --output=cat --boot={boot}")
