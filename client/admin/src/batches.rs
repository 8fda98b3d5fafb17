//! Changes of many topics, groups, users or quotas in one request. Each succeeds or fails on its own.

use std::collections::BTreeMap;

use chronik_client::{Client, ClientResult, OrRefused, Retry};
use chronik_client_core::{Answer, BrokerError};
use chronik_model::{ErrorCode, IntoBTree};

/// Things that one request is about.
pub const AT_ONCE: usize = 500;

/// What became of each change, in their order. The outer error is that of a first request without an answer.
pub type Results = ClientResult<Vec<ClientResult<()>>>;

/// Has `send` answer for all items, and again for those whose code `may_pass`. `what` ends the word "cannot".
///
/// Brokers limit the partitions and records of a request, and tell that only by POLICY_VIOLATION. So those are sent again in halves.
pub(crate) fn send_all<T>(
    client: &mut Client,
    items: &[T],
    what: impl Fn(&T) -> String,
    may_pass: fn(i16) -> bool,
    send: impl Fn(&mut Client, &[&T]) -> ClientResult<Vec<Answer>>,
) -> Results {
    let mut results: Vec<ClientResult<()>> = Vec::new();
    let all = Vec::from_iter(items.iter().enumerate());
    let mut requests = Vec::from_iter((!all.is_empty()).then_some(all));
    let mut retry = Retry::within(client.timeout());
    while let Some(asked) = requests.pop() {
        let answers = match send(client, &Vec::from_iter(asked.iter().map(|it| it.1))) {
            Ok(answers) => answers,
            Err(error) if results.is_empty() => return Err(error),
            // What is done by now must be told. The other items keep their last refusal.
            Err(error) => {
                results[asked[0].0] = Err(error);
                break;
            }
        };
        assert_eq!(answers.len(), asked.len(), "each item has an answer");
        results.resize_with(items.len(), || Ok(()));
        let (mut again, mut too_many) = (Vec::new(), Vec::new());
        for (&(place, item), answer) in asked.iter().zip(answers) {
            match &answer {
                Ok(()) => retry = Retry::within(client.timeout()),
                Err(error) if may_pass(error.code) => again.push((place, item)),
                // The connection waits for the quota. A single change is refused at once, as the REST proxy and the console need it.
                Err(error) if error.is(ErrorCode::ThrottlingQuotaExceeded) && items.len() > 1 => {
                    again.push((place, item));
                }
                Err(error) if error.is(ErrorCode::PolicyViolation) && asked.len() > 1 => {
                    too_many.push((place, item));
                }
                Err(_) => {}
            }
            results[place] = answer.or_refused(what(item));
        }
        let halves = too_many.chunks(asked.len().div_ceil(2));
        requests.extend(halves.rev().map(<[_]>::to_vec));
        if !again.is_empty() && retry.again() {
            client.forget_controller();
            requests.push(again);
        }
    }
    Ok(results)
}

/// A further step for those items that have passed the one before.
pub(crate) fn after<T: Clone>(
    mut results: Vec<ClientResult<()>>,
    items: &[T],
    step: impl FnOnce(&[T]) -> Results,
) -> Results {
    let passed = items.iter().zip(&results).filter(|it| it.1.is_ok());
    let further = step(&Vec::from_iter(passed.map(|it| it.0.clone())))?;
    for (result, further) in results.iter_mut().filter(|it| it.is_ok()).zip(further) {
        *result = further;
    }
    Ok(results)
}

/// Whether the controller has moved.
pub(crate) const fn has_moved(code: i16) -> bool {
    code == ErrorCode::NotController.code()
}

/// The answers for these names, in their order. Brokers have an order of their own.
pub(crate) fn in_order(
    names: impl Iterator<Item = impl AsRef<str>>,
    told: impl IntoIterator<Item = (String, Answer)>,
) -> Vec<Answer> {
    let told: BTreeMap<String, Answer> = told.into_btree();
    let answer = |name: &str| {
        told.get(name)
            .cloned()
            .unwrap_or(Err(BrokerError::LEFT_OUT))
    };
    names.map(|it| answer(it.as_ref())).collect()
}
