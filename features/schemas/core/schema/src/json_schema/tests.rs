mod java;
mod pairs;
mod payloads;

use crate::{Format, Import, Rules, Schema, SchemaError};

const OF_2020: &str = "'$schema': 'https://json-schema.org/draft/2020-12/schema'";

/// The texts of these tests have single quotes.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
        .replace("@2020", &OF_2020.replace('\'', "\""))
}

fn parse(text: &str, imports: &[(&str, &str)], rules: Rules) -> Result<Schema, SchemaError> {
    let texts: Vec<_> = imports.iter().map(|it| (it.0, json(it.1))).collect();
    let imports: Vec<_> = texts
        .iter()
        .map(|(name, text)| Import { name, text })
        .collect();
    Schema::parse(Format::Json, &json(text), &imports, rules)
}

#[track_caller]
fn schema(text: &str) -> Schema {
    parse(text, &[], Rules::New).unwrap_or_else(|it| panic!("{it} in {text}"))
}

/// Why `value` is refused. Empty if it is not.
fn fault(schema: &Schema, value: &str) -> String {
    let checked = schema.validate(&[], json(value).as_bytes());
    checked.err().map(|it| it.to_string()).unwrap_or_default()
}

/// A schema whose definitions `d0` to `dCOUNT` each refer to the next, where `part` has `NEXT`.
fn chain(count: usize, part: &str, last: &str) -> Schema {
    let link = |at| {
        format!(
            "'d{at}': {},",
            part.replace("NEXT", &format!("{{'$ref': '#/definitions/d{}'}}", at + 1))
        )
    };
    let links: String = (0..count).map(link).collect();
    schema(&format!(
        "{{'$ref': '#/definitions/d0', 'definitions': {{{links} 'd{count}': {last}}}}}"
    ))
}
