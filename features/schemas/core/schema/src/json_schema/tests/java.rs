//! JSON Schema as Java's clients have it.

use super::{fault, json, schema};
use crate::json::Json;
use crate::tests::{pick, rows, seeded};
use crate::{Format, Rules, Schema};

const SCHEMAS: &str = include_str!("../../../testdata/json_schema.txt");
const PLACES: [&str; 5] = [
    "{'properties':{'a':@}}",
    "{'type':['null','array'],'items':@}",
    "{'oneOf':[{'type':'null'},@]}",
    "{'additionalProperties':@}",
    "{'not':@}",
];

#[test]
fn what_java_can_not_load_is_refused_wherever_it_stands_and_loads_if_it_is_stored() {
    let rows = rows(SCHEMAS);
    seeded(400, |rng| {
        let [draft, verdict, text] = *pick(rng, &rows);
        let text = (0..rng.below(4)).fold(text.to_owned(), |inner, _| {
            json(pick::<&str>(rng, &PLACES)).replace('@', &inner)
        });
        let head = match draft {
            "2020" => "{@2020,".to_owned(),
            "7" if rng.below(2) == 0 => "{".to_owned(),
            _ => format!("{{'$schema':'http://json-schema.org/draft-0{draft}/schema#',"),
        };
        let text = text.replacen('{', &json(&head), 1);
        let parse = |text: &str, rules| Schema::parse(Format::Json, text, &[], rules);
        let stored = parse(&text, Rules::Stored).unwrap();
        for spelled in [
            format!("{:#}", Json::parse(&text).unwrap()),
            stored.normalized(),
        ] {
            let new = parse(&spelled, Rules::New).map(|it| it.canonical());
            assert_eq!(
                new.ok(),
                (verdict == "read").then(|| stored.canonical()),
                "{text}"
            );
        }
    });
}

#[test]
fn a_value_gets_the_defaults_of_the_required_properties_that_it_lacks() {
    let text = "'required':['unit'],'definitions':{'u':{'default':'kg'}},'properties':{'unit':{'$ref':'#/definitions/u'},
        'note':{'default':1},'parts':{'items':{'oneOf':[{'required':['a','b'],'properties':{'a':{'default':1}}},{'$ref':'#'}]}}}";
    let (old, modern) = (
        schema(&format!("{{{text}}}")),
        schema(&format!("{{@2020,{text}}}")),
    );
    let encoded = |schema: &Schema, value| {
        let mut out = Vec::new();
        let done = schema.encode(&[], &json(value), &mut out);
        done.map_or_else(|it| it.to_string(), |()| String::from_utf8(out).unwrap())
    };
    assert_eq!(
        encoded(&old, "{'z':1,'parts':[{},{'unit':'g'}]}"),
        json("{'z':1,'parts':[{'unit':'kg'},{'unit':'g'}],'unit':'kg'}")
    );
    for refusal in [encoded(&modern, "{}"), fault(&old, "{}")] {
        assert_eq!(refusal, "unit: this required property is missing");
    }
    let wrong = schema("{'required':['a'],'properties':{'a':{'type':'string','default':1}}}");
    assert_eq!(encoded(&wrong, "{}"), "a: expected string, and found 1");
}
