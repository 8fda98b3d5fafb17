"""Sends every scenario to a broker, once for each age of versions, and collects what it answered."""

import re
from collections.abc import Container, Iterator
from dataclasses import replace
from typing import Any

from differential.comparing import plain
from differential.questions import Answers, Question
from differential.scenarios import SCENARIOS
from support import messages
from support.exchange import AGES, OWN_MARK, AnswerOf, Peer, Step, TopicId, error_codes


def common_versions(kafka: dict[str, range], chronik: dict[str, range]) -> dict[str, range]:
    """The versions that both speak of every API that both have.

    Kafka says that it knows the first versions of Produce, because some clients look for them, and does not.
    """
    common = {}
    for api in kafka.keys() & chronik.keys():
        ranges = (kafka[api], chronik[api], messages.request(api).versions)
        common[api] = range(max(one[0] for one in ranges), min(one[-1] for one in ranges) + 1)
    return common


def ask_everything(peer: Peer, versions: dict[str, range], selected: Container[str]) -> Answers:
    """Every answer in the selected scenarios, without what is the broker's own."""
    answers: Answers = {}
    for age in AGES:
        for scenario, steps in SCENARIOS.items():
            if scenario in selected:
                for question, answer in ask_scenario(peer, scenario, age, steps, versions):
                    assert question not in answers, f"there are two of {question}"
                    answers[question] = plain(answer, peer, question.api)
    return answers


def ask_scenario(
    peer: Peer, scenario: str, age: str, steps: list[Step], versions: dict[str, range]
) -> Iterator[tuple[Question, dict[str, Any]]]:
    mark = f"{re.sub('[^a-z]+', '-', scenario)}-{age}-"
    for step in steps:
        if isinstance(step, AnswerOf):
            request, version, answer = peer.answer_of(step.on)
        else:
            request = replace(step, body=with_names(step.body, mark))
            version = max(_version(versions[request.api], age), request.since)
            if request.among:
                version = request.among[AGES.index(age)]
            answer = peer.exchange(request, version)
            if request.later:
                continue
            if request.api in ("CreateTopics", "CreatePartitions") and 0 in error_codes(answer):
                peer.learn_epoch([it["name"] for it in request.body["topics"]])
        yield Question(scenario, request.api, version, request.about, age), answer


def _version(served: range, age: str) -> int:
    return {"newest": served[-1], "middle": served[len(served) // 2], "oldest": served[0]}[age]


def with_names(value: Any, mark: str) -> Any:
    """The value with names of this pass."""
    if isinstance(value, dict):
        return {name: with_names(one, mark) for name, one in value.items()}
    if isinstance(value, list):
        return [with_names(one, mark) for one in value]
    if isinstance(value, TopicId):
        return TopicId(value.topic.replace(OWN_MARK, mark))
    return value.replace(OWN_MARK, mark) if isinstance(value, str) else value
