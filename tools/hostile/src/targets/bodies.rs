//! The bodies of REST requests, which are split in place. The parser of schemas has to find the same members.

use chronik_model::rng::Rng;
use chronik_schema::json::{Json, RawJson, unquoted};

use crate::chance::one_in;
use crate::mutate::mutate;
use crate::target::{Failure, Handled, Target, handled};

const BODY: &[u8] = br#" {"records" : [{"key":"Zo\u00eb\\", "value":{"a":[-1.50e2 ,true,null,{}],"\"}":[ ]}}],"value_schema_id":1} "#;

/// An input is the body.
#[derive(Debug)]
pub(super) struct Bodies;

impl Target for Bodies {
    fn name(&self) -> &'static str {
        "rest-bodies"
    }

    fn generate(&mut self, rng: &mut Rng) -> Vec<u8> {
        let mut body = BODY.to_vec();
        if !one_in(rng, 4) {
            mutate(rng, &mut body, BODY);
        }
        body
    }

    fn run(&mut self, input: &[u8]) -> Result<Handled, Failure> {
        if let Ok(raw) = RawJson::parse(input)
            && let Ok(tree) = Json::parse(raw.as_str())
            && Json::parse(&joined(raw)).ok() != Some(tree)
        {
            return Err("the members make another value".to_owned());
        }
        handled(|| {
            let body = RawJson::parse(input).inspect(|raw| {
                let names = raw.members().filter_map(|it| it.0);
                names.for_each(|it| drop(unquoted(it.as_str())));
            });
            Ok(body.is_ok())
        })
    }
}

/// The text that its members make. The caller has checked its depth.
fn joined(raw: RawJson<'_>) -> String {
    let members = raw.members().map(|(name, value)| match name {
        Some(name) => format!("{}:{}", name.as_str(), joined(value)),
        None => joined(value),
    });
    match raw.tokens().next().unwrap_or_default() {
        "{" => format!("{{{}}}", Vec::from_iter(members).join(",")),
        "[" => format!("[{}]", Vec::from_iter(members).join(",")),
        scalar => scalar.to_owned(),
    }
}
