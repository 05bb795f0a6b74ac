"""Keeps 'scripts/soak hosts procedures' to the commands that the guides give."""

import re
from pathlib import Path

from procedures_hosts import Failure

DOCS = Path(__file__).resolve().parents[2] / "docs"


class Section:
    """One section of a guide."""

    def __init__(self, page, heading):
        self.title = f"'{heading}' in {page}"
        text = (DOCS / page).read_text()
        match = re.search(rf"^## {re.escape(heading)}\n(.*?)(?=^## |\Z)", text, re.MULTILINE | re.DOTALL)
        if match is None:
            raise Failure(f"the section {self.title} does not exist")

        # A reader does not see comments.
        visible = re.sub(r"<!--.*?-->", "", match[1], flags=re.DOTALL)
        self.text = " ".join(visible.split())

    def fill_in(self, example, values=None, option=None):
        """Returns an example of this section, with other values in place of some of its words.

        The section must also mention the option, which is appended.
        """
        self.require(example)
        command = example
        if values:
            words = "|".join(re.escape(word) for word in values)
            command = re.sub(rf"(?<!\w)({words})(?!\w)", lambda word: str(values[word[0]]), example)
        if option:
            self.require(f"`{option}`")
            command += f" {option}"
        return command

    def run(self, host, example, values=None, option=None):
        """Runs an example of this section on a host, and returns its output."""
        return host.run(self.fill_in(example, values, option))

    def require(self, text):
        """Checks that the section contains a command, or the instruction for a step that is done by hand."""
        if " ".join(text.split()) not in self.text:
            raise Failure(f"{self.title} does not say: {text}")
