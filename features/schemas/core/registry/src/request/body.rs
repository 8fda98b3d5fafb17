//! Converts the scalars of a body as Confluent's JSON library does, and refuses a field that would be ignored.
//!
//! Stored records share their structs with bodies, and may have any field. So the structs can not do this themselves.

use std::fmt::Display;

use chronik_model::spelling::resembles;
use chronik_schema::Format;
use chronik_schema::json::{RawJson, unquoted};

use self::Shape::{Closed, List, Map, Misplaced, Open, Scalar, SchemaType, Text, Unchecked};
use crate::Refusal;
use crate::api::Route;

type Fields = &'static [(&'static str, Shape)];

#[derive(Clone, Copy)]
enum Shape {
    /// A string, for which a number or a boolean may stand.
    Text,
    /// A whole number or a boolean, which may stand in quotes.
    Scalar,
    SchemaType,
    List(&'static Self),
    /// An object with any names.
    Map(&'static Self),
    /// An object that is stored, so that any other field would be lost.
    Closed(Fields),
    /// An object that may have foreign fields: clients send whole answers back, or objects of their own.
    Open(Fields),
    /// A field that has no effect here. This says where it belongs.
    Misplaced(&'static str),
    Unchecked,
}

const SCHEMA: Shape = Open(&[
    ("schema", Text),
    ("schemaType", SchemaType),
    (
        "references",
        List(&Open(&[
            ("name", Text),
            ("subject", Text),
            ("version", Scalar),
        ])),
    ),
    ("metadata", METADATA),
    ("ruleSet", RULE_SET),
    ("id", Scalar),
    ("version", Scalar),
    ("schemaTagsToAdd", TAGGED),
    ("schemaTagsToRemove", TAGGED),
    ("propagateSchemaTags", Scalar),
    (
        "compatibility",
        Misplaced("set it with PUT /config/SUBJECT"),
    ),
    ("normalize", Misplaced("add ?normalize=true to the URL")),
]);
const TAGS: Shape = Closed(&[
    ("newVersion", Scalar),
    ("tagsToAdd", TAGGED),
    ("tagsToRemove", TAGGED),
    ("metadata", METADATA),
    ("ruleSet", RULE_SET),
    ("rulesToMerge", RULE_SET),
    ("rulesToRemove", List(&Text)),
]);
const TAGGED: Shape = List(&Closed(&[
    ("schemaEntity", Unchecked),
    ("tags", List(&Text)),
]));
const METADATA: Shape = Closed(&[
    ("tags", Map(&List(&Text))),
    ("properties", Map(&Text)),
    ("sensitive", List(&Text)),
]);
const RULE_SET: Shape = Closed(&[
    ("migrationRules", RULES),
    ("domainRules", RULES),
    ("encodingRules", RULES),
    ("enableAt", Text),
]);
const RULES: Shape = List(&Closed(&[
    ("name", Text),
    ("doc", Text),
    ("kind", Text),
    ("mode", Text),
    ("type", Text),
    ("tags", List(&Text)),
    ("params", Map(&Text)),
    ("expr", Text),
    ("onSuccess", Text),
    ("onFailure", Text),
    ("disabled", Scalar),
]));
const CONFIG: Shape = Closed(&[
    ("compatibility", Text),
    ("compatibilityLevel", Text),
    ("compatibilityPolicy", Text),
    ("compatibilityGroup", Text),
    ("alias", Text),
    // It affects only the key registry, whose requests are all refused. It must not stop an import.
    ("aliasForDeks", Unchecked),
    ("normalize", Scalar),
    ("validateFields", Scalar),
    ("validateNewSchemas", Scalar),
    ("validateRules", Scalar),
    ("defaultMetadata", METADATA),
    ("overrideMetadata", METADATA),
    ("defaultRuleSet", RULE_SET),
    ("overrideRuleSet", RULE_SET),
]);
const MODE: Shape = Closed(&[("mode", Text)]);

/// The JSON of a body for this route, with each scalar in the type of its field.
///
/// # Errors
/// 400 if it is no JSON object, 42201 for an unknown `schemaType`, and 422 for a field that would be ignored.
pub(super) fn checked(route: &Route, body: &[u8]) -> Result<String, Refusal> {
    let body = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    // Serde would also read a struct from an array.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(Refusal::new(400, "The body must be a JSON object"));
    }
    let json = RawJson::parse(body)
        .map_err(|why| Refusal::new(400, format!("The body is no JSON: {why}")))?;
    let shape = match route.path.split('/').next() {
        Some("config") => CONFIG,
        Some("mode") => MODE,
        _ if route.path.ends_with("/tags") => TAGS,
        _ => SCHEMA,
    };
    let mut out = String::with_capacity(body.len());
    shape.copy("the body", json, &mut out)?;
    Ok(out)
}

pub(super) fn invalid(why: impl Display) -> Refusal {
    Refusal::new(422, format!("The body is invalid: {why}"))
}

impl Shape {
    /// Appends the value of the field `name`. The recursion ends with the shape, however deep the JSON is.
    fn copy(self, name: &str, json: RawJson<'_>, out: &mut String) -> Result<(), Refusal> {
        let text = json.as_str();
        let must_be = |what| Err(invalid(format!("{name:.64} must be {what}")));
        match (self, text.chars().next().unwrap_or('n')) {
            (_, 'n') | (Unchecked, _) | (Text, '"') => out.push_str(text),
            (Misplaced(advice), _) if !json.is_empty() && text != "false" => {
                return Err(invalid(format!("{name} has no effect here: {advice}")));
            }
            (SchemaType, _)
                if !json.is_empty()
                    && json
                        .string()
                        .and_then(|it| Format::from_name(&it))
                        .is_none() =>
            {
                return Err(Refusal::invalid_schema(
                    "schemaType must be AVRO, PROTOBUF or JSON",
                ));
            }
            (Misplaced(_) | SchemaType, _) => out.push_str(text),
            (Text, '{' | '[') => return must_be("a string"),
            (Text, _) => out.extend(["\"", text, "\""]),
            (Scalar, _) => match text.trim_matches(['"', ' ']).to_ascii_lowercase().as_str() {
                "" => out.push_str("null"),
                word @ ("true" | "false") => out.push_str(word),
                word => match word.strip_suffix(".0").unwrap_or(word).parse::<i32>() {
                    Ok(number) => out.push_str(&number.to_string()),
                    Err(_) => return Err(invalid(format!("{name} can not be {text:.64}"))),
                },
            },
            (List(_), open @ '[') | (Map(_) | Closed(_) | Open(_), open @ '{') => {
                out.push(open);
                for (at, (key, value)) in json.members().enumerate() {
                    out.extend((at > 0).then_some(','));
                    out.extend(key.iter().flat_map(|it| [it.as_str(), ":"]));
                    let key = key.map_or_else(|| name.into(), |it| unquoted(it.as_str()));
                    self.member(name, &key, value)?.copy(&key, value, out)?;
                }
                out.push(if open == '[' { ']' } else { '}' });
            }
            // PHP prints an empty map so.
            (Map(_) | Closed(_), '[') if json.is_empty() => out.push_str("{}"),
            (List(_), _) => return must_be("an array"),
            (Map(_) | Closed(_) | Open(_), _) => return must_be("an object"),
        }
        Ok(())
    }

    /// The shape of what stands under `key` in the field `owner`, which has this shape.
    fn member(self, owner: &str, key: &str, value: RawJson<'_>) -> Result<Self, Refusal> {
        let fields = match self {
            Closed(fields) | Open(fields) => fields,
            List(item) | Map(item) => return Ok(*item),
            Text | Scalar | SchemaType | Misplaced(_) | Unchecked => {
                unreachable!("it has no members")
            }
        };
        if let Some((_, shape)) = fields.iter().find(|it| it.0 == key) {
            return Ok(*shape);
        }
        let advice = match (fields.iter().find(|it| resembles(key, it.0)), self) {
            _ if value.is_empty() => return Ok(Unchecked),
            (None, Open(_)) => return Ok(Unchecked),
            (Some((known, _)), _) => format!("write {known}"),
            (None, _) => format!(
                "it takes {}",
                Vec::from_iter(fields.iter().map(|it| it.0)).join(", ")
            ),
        };
        Err(invalid(format!(
            "{owner} has the unknown field {key:.64}: {advice}"
        )))
    }
}
