"""Where the installer has put the program."""

from functools import cache
from importlib import metadata
from pathlib import Path


@cache
def program() -> Path:
    """The program `chronik` of this wheel, also if it is not on the PATH. Raises `FileNotFoundError` if it is gone."""
    packages = Path(__file__).parents[1]
    installed = metadata.distributions(name="chronik", path=[str(packages)])
    recorded = [packages / file for one in installed for file in one.files or () if file.name == "chronik"]
    # `pip install --target` moves scripts after it has recorded them.
    for path in (packages / "bin/chronik", *recorded):
        if path.is_file():
            return path.resolve()
    raise FileNotFoundError(f"the program of the package chronik in {packages} is missing: install the wheel again")
