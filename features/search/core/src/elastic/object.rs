//! A JSON object of a request, from which known keys are taken. What is left at the end is refused.

use serde_json::{Map, Value};

use crate::query::QueryError;

/// Below this, a float has every whole number.
const EXACT_FLOATS: f64 = 9e15;

/// The keys of a JSON object that are not taken yet.
#[derive(Debug)]
pub(super) struct Object {
    /// What errors call it.
    name: String,
    fields: Map<String, Value>,
}

impl Object {
    pub(super) fn new(name: &str, value: Value) -> Result<Self, QueryError> {
        let Value::Object(fields) = value else {
            return Err(QueryError::about(name, "takes a JSON object"));
        };
        Ok(Self {
            name: name.to_owned(),
            fields,
        })
    }

    /// The object of a body. No body is an empty object.
    pub(super) fn parse(name: &str, body: &[u8]) -> Result<Self, QueryError> {
        let value = match body.trim_ascii() {
            [] => Ok(Value::Object(Map::new())),
            body => serde_json::from_slice(body),
        };
        let no_json = |error| QueryError(format!("the body is no JSON: {error}"));
        Self::new(name, value.map_err(no_json)?)
    }

    /// Sets keys, as the parameters of a URL do.
    pub(super) fn overlay(&mut self, parameters: &[(String, String)]) {
        let pairs = parameters.iter().cloned();
        self.fields
            .extend(pairs.map(|(key, value)| (key, Value::String(value))));
    }

    pub(super) fn take(&mut self, key: &str) -> Option<Value> {
        self.fields.remove(key).filter(|it| !it.is_null())
    }

    /// Takes keys that change nothing here.
    pub(super) fn skip(&mut self, keys: &[&str]) {
        self.fields.retain(|key, _| !keys.contains(&key.as_str()));
    }

    /// A list, for which one value may stand.
    pub(super) fn list(&mut self, key: &str) -> Vec<Value> {
        match self.take(key) {
            Some(Value::Array(values)) => values,
            other => other.into_iter().collect(),
        }
    }

    pub(super) fn text(&mut self, key: &str) -> Result<Option<String>, QueryError> {
        let wrong = |error| QueryError(format!("[{key}]: {error}"));
        let value = self.take(key);
        value.map(|it| scalar(&it).map_err(wrong)).transpose()
    }

    pub(super) fn needed_text(&mut self, key: &str) -> Result<String, QueryError> {
        let text = self.text(key)?;
        text.ok_or_else(|| QueryError::about(&self.name, &format!("needs [{key}]")))
    }

    pub(super) fn number(&mut self, key: &str) -> Result<Option<usize>, QueryError> {
        let wrong = QueryError::about(key, "takes a whole number from 0");
        let text = self.text(key)?;
        text.map(|it| it.parse().or(Err(wrong))).transpose()
    }

    /// `true` or `false`. In a URL the name alone is `true`.
    pub(super) fn flag(&mut self, key: &str) -> Result<Option<bool>, QueryError> {
        match self.text(key).as_ref().map(Option::as_deref) {
            Ok(None) => Ok(None),
            Ok(Some("true" | "")) => Ok(Some(true)),
            Ok(Some("false")) => Ok(Some(false)),
            Ok(Some(_)) | Err(_) => Err(QueryError::about(key, "takes true or false")),
        }
    }

    /// The one key that it has, with its value.
    pub(super) fn only(&mut self) -> Result<(String, Value), QueryError> {
        let mut fields = std::mem::take(&mut self.fields).into_iter();
        match (fields.next(), fields.next()) {
            (Some(only), None) => Ok(only),
            _ => Err(QueryError::about(&self.name, "takes exactly one key")),
        }
    }

    /// Refuses the first key that nobody has taken: to ignore it could return other records than were meant.
    pub(super) fn end(self) -> Result<(), QueryError> {
        let what = format!("is not served in [{}]: leave it out", self.name);
        let left = self.fields.keys().next();
        left.map_or(Ok(()), |key| Err(QueryError::about(key, &what)))
    }
}

/// The text of a string, a number or a boolean.
pub(super) fn scalar(value: &Value) -> Result<String, QueryError> {
    match value {
        Value::String(text) => Ok(text.clone()),
        // serde_json would write small numbers with an exponent, and has rounded large ones.
        Value::Number(number) if number.is_f64() => match number.as_f64() {
            Some(float) if float.abs() < EXACT_FLOATS => Ok(float.to_string()),
            Some(_) | None => Err(QueryError::about(
                &value.to_string(),
                "is too large: write it as a string",
            )),
        },
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => Err(QueryError::about(
            &value.to_string(),
            "is no string, number or boolean",
        )),
    }
}
