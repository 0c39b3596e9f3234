"""The environment of the programs that tests start."""

import os


def without_settings() -> dict[str, str]:
    """This process's variables, except those of Thalweg and AWS. A node refuses a variable that it does not know."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "THALWEG_"))}
