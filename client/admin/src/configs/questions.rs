//! Chronik's own questions about many topics or groups, in few requests.

use chronik_client::{Client, ClientResult};
use chronik_protocol::messages::describe_configs_request::DescribeConfigsResource;
use chronik_protocol::messages::describe_configs_response::DescribeConfigsResult;
use chronik_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use chronik_status::config::{Answer, MAX_QUESTION_BYTES, MAX_QUESTIONS, Question};

use super::{answer_in, asking};

/// A question, and what it is about.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) resource: Option<DescribeConfigsResource>,
    pub(super) question: Question,
}

/// What a broker has said to it.
#[derive(Debug)]
pub(super) struct Told {
    /// `None` from a broker that does not know the question, and about a resource that the client may not read.
    pub(super) answer: Option<Answer>,
    pub(super) described: Option<DescribeConfigsResult>,
}

/// Takes a request to one broker.
pub(super) type Sender<'a> =
    &'a dyn Fn(&mut Client, DescribeConfigsRequest) -> ClientResult<DescribeConfigsResponse>;

/// One for each question. Either all have a resource, each another one, or none has.
///
/// # Errors
/// Those of `send`.
pub(super) fn ask_each(
    client: &mut Client,
    send: Sender<'_>,
    all: &[&Asked],
) -> ClientResult<Vec<Told>> {
    let question = match all {
        [] => return Ok(Vec::new()),
        [one] => one.question.clone(),
        _ => Question::Each(all.iter().map(|it| it.question.clone()).collect()),
    };
    if all.len() > MAX_QUESTIONS || (all.len() > 1 && question.encode().len() > MAX_QUESTION_BYTES)
    {
        let size = MAX_QUESTIONS.min(all.len().div_ceil(2));
        return in_parts(client, send, all, size);
    }
    let resources = all.iter().filter_map(|it| it.resource.clone());
    let response = send(
        client,
        asking(&question).with_resources(resources.collect()),
    )?;
    let answers = match answer_in(&response) {
        Some(Answer::Each(answers)) if answers.len() == all.len() => answers,
        answer if all.len() == 1 => vec![answer],
        // Apache Kafka knows no question. A node of an earlier version takes one at a time.
        Some(_) | None if knows_none(&ask_each(client, send, &all[..1])?) => vec![None; all.len()],
        Some(_) | None => return in_parts(client, send, all, 1),
    };
    let told = all.iter().zip(answers).map(|(asked, answer)| {
        let name = asked.resource.as_ref().map(|it| &it.resource_name);
        let mut results = response.results.iter();
        let described = results.find(|it| Some(&it.resource_name) == name).cloned();
        Told { answer, described }
    });
    Ok(told.collect())
}

fn in_parts(
    client: &mut Client,
    send: Sender<'_>,
    all: &[&Asked],
    size: usize,
) -> ClientResult<Vec<Told>> {
    let mut told = Vec::with_capacity(all.len());
    for some in all.chunks(size) {
        told.extend(ask_each(client, send, some)?);
    }
    Ok(told)
}

/// Whether there is no answer, although the broker has refused nothing.
fn knows_none(told: &[Told]) -> bool {
    let is_refused = |it: &Told| it.described.as_ref().is_some_and(|it| it.error_code != 0);
    told.iter().all(|it| it.answer.is_none() && !is_refused(it))
}
