"""What Apache Kafka has answered, kept in a file so that the gate needs no running Kafka.

The long tier compares the file with a running Kafka. After a change of the scenarios or of the versions that Chronik
serves, this writes it anew:

    CHRONIK_RECORD=1 tests/run -k test_the_record_is_what_kafka_answers
"""

import json
import lzma
from dataclasses import astuple, dataclass
from pathlib import Path

from differential.questions import Answers, Question

PATH = Path(__file__).with_name("kafka-4.4.0.jsonl.xz")
ADVICE = f"{PATH.name} is old: CHRONIK_RECORD=1 tests/run -k test_the_record_is_what_kafka_answers"


@dataclass(frozen=True)
class Record:
    """The versions that a server serves of each API, and its answers."""

    served: dict[str, range]
    answers: Answers

    @classmethod
    def load(cls) -> Record:
        served, *lines = map(json.loads, lzma.decompress(PATH.read_bytes()).splitlines())
        answers = {Question(*question): answer for question, answer in lines}
        return cls({api: range(*ends) for api, ends in served.items()}, answers)

    def save(self) -> None:
        """Writes the versions as the first line, and then one line for each question."""
        served = {api: [versions.start, versions.stop] for api, versions in self.served.items()}
        lines = [served, *([astuple(question), answer] for question, answer in self.answers.items())]
        PATH.write_bytes(lzma.compress("".join(f"{json.dumps(line)}\n" for line in lines).encode()))
