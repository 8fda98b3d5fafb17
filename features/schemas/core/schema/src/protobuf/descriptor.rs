//! The messages of `descriptor.proto` that describe a file.
//!
//! Options stay bytes. The structs of `prost-types` would drop custom ones, such as the tags by which clients encrypt fields.

use super::wire::{Reader, Wire};

/// The field of every options message that holds options as they were spelled.
pub(super) const UNINTERPRETED: u32 = 999;
/// Values of [`Field::label`].
pub(super) const OPTIONAL: i32 = 1;
pub(super) const REQUIRED: i32 = 2;
pub(super) const REPEATED: i32 = 3;
/// Values of [`Field::kind`] that are no scalars.
pub(super) const GROUP: i32 = 10;
pub(super) const MESSAGE: i32 = 11;
pub(super) const ENUM: i32 = 14;
/// The number of the option `map_entry`.
pub(super) const MAP_ENTRY: u32 = 7;

#[derive(Clone, prost::Message)]
pub(super) struct File {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub package: String,
    #[prost(string, repeated, tag = "3")]
    pub imports: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub messages: Vec<Message>,
    #[prost(message, repeated, tag = "5")]
    pub enums: Vec<Enum>,
    #[prost(message, repeated, tag = "6")]
    pub services: Vec<Service>,
    #[prost(message, repeated, tag = "7")]
    pub extensions: Vec<Field>,
    #[prost(bytes = "vec", tag = "8")]
    pub options: Vec<u8>,
    #[prost(int32, repeated, packed = "false", tag = "10")]
    pub public_imports: Vec<i32>,
    #[prost(int32, repeated, packed = "false", tag = "11")]
    pub weak_imports: Vec<i32>,
    #[prost(string, tag = "12")]
    pub syntax: String,
}

#[derive(Clone, prost::Message)]
pub(super) struct Message {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub fields: Vec<Field>,
    #[prost(message, repeated, tag = "3")]
    pub messages: Vec<Self>,
    #[prost(message, repeated, tag = "4")]
    pub enums: Vec<Enum>,
    #[prost(message, repeated, tag = "5")]
    pub extension_ranges: Vec<Range>,
    #[prost(message, repeated, tag = "6")]
    pub extensions: Vec<Field>,
    #[prost(bytes = "vec", tag = "7")]
    pub options: Vec<u8>,
    #[prost(message, repeated, tag = "8")]
    pub oneofs: Vec<Oneof>,
    #[prost(message, repeated, tag = "9")]
    pub reserved: Vec<Range>,
    #[prost(string, repeated, tag = "10")]
    pub reserved_names: Vec<String>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Field {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub extendee: String,
    #[prost(int32, tag = "3")]
    pub number: i32,
    #[prost(int32, tag = "4")]
    pub label: i32,
    #[prost(int32, tag = "5")]
    pub kind: i32,
    #[prost(string, tag = "6")]
    pub type_name: String,
    #[prost(string, optional, tag = "7")]
    pub default_value: Option<String>,
    #[prost(bytes = "vec", tag = "8")]
    pub options: Vec<u8>,
    #[prost(uint32, optional, tag = "9")]
    pub oneof_index: Option<u32>,
    #[prost(string, tag = "10")]
    pub json_name: String,
    #[prost(bool, tag = "17")]
    pub proto3_optional: bool,
}

/// The end is outside the range in a message, and inside in an enum.
#[derive(Clone, prost::Message)]
pub(super) struct Range {
    #[prost(int32, required, tag = "1")]
    pub start: i32,
    #[prost(int32, required, tag = "2")]
    pub end: i32,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Oneof {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub options: Vec<u8>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Enum {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub symbols: Vec<Symbol>,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
    #[prost(message, repeated, tag = "4")]
    pub reserved: Vec<Range>,
    #[prost(string, repeated, tag = "5")]
    pub reserved_names: Vec<String>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Symbol {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(int32, required, tag = "2")]
    pub number: i32,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Service {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub methods: Vec<Method>,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
}

#[derive(Clone, prost::Message)]
pub(super) struct Method {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub input: String,
    #[prost(string, tag = "3")]
    pub output: String,
    #[prost(bytes = "vec", tag = "4")]
    pub options: Vec<u8>,
    #[prost(bool, tag = "5")]
    pub input_streams: bool,
    #[prost(bool, tag = "6")]
    pub output_streams: bool,
}

/// Is given the name of an options message, the scope of names in it, and its bytes.
type OnOptions<'a> = dyn FnMut(&'static str, &str, &mut Vec<u8>) + 'a;

impl File {
    pub(super) fn is_proto3(&self) -> bool {
        self.syntax == "proto3"
    }

    /// Calls `on` for the options of every part that has some.
    pub(super) fn each_options(&mut self, on: &mut OnOptions<'_>) {
        let on: &mut OnOptions<'_> = &mut |target, scope, bytes| {
            if !bytes.is_empty() {
                on(target, scope, bytes);
            }
        };
        let scope = &self.package;
        on("FileOptions", scope, &mut self.options);
        for service in &mut self.services {
            on("ServiceOptions", scope, &mut service.options);
            for method in &mut service.methods {
                on("MethodOptions", scope, &mut method.options);
            }
        }
        for field in &mut self.extensions {
            on("FieldOptions", scope, &mut field.options);
        }
        options_of_types(&mut self.messages, &mut self.enums, scope, on);
    }

    /// Puts the messages that `map<K, V>` stands for behind those that the text declares. Message indexes then mean the
    /// same to a client that reads the text and to one that reads the descriptor.
    pub(super) fn move_map_entries_last(&mut self) {
        let mut open: Vec<_> = self.messages.iter_mut().collect();
        while let Some(message) = open.pop() {
            message.messages.sort_by_key(Message::is_implied);
            open.extend(&mut message.messages);
        }
    }
}

impl Message {
    /// Whether the parser made this message of a `map<K, V>`. It holds until the options are interpreted.
    pub(super) fn is_implied(&self) -> bool {
        let mut records = Reader(&self.options).map_while(Result::ok);
        records.any(|it| it == (MAP_ENTRY, Wire::Varint(1)))
    }

    /// Whether it has the option `map_entry`, and a key and a value that fit.
    pub(super) fn is_map_entry(&self) -> bool {
        let [key, value] = &self.fields[..] else {
            return false;
        };
        let plain =
            |it: &Field| it.label != REPEATED && it.kind != GROUP && it.oneof_index.is_none();
        flag(&self.options, MAP_ENTRY, "map_entry") == Some(true)
            && (key.number, value.number) == (1, 2)
            && matches!(key.kind, 3..=9 | 13 | 15..=18)
            && key.type_name.is_empty()
            && plain(key)
            && plain(value)
    }
}

impl Field {
    /// The oneof that the text shows. A descriptor also has one for each `optional` of proto3.
    pub(super) fn oneof(&self) -> Option<usize> {
        let index = self.oneof_index.filter(|_| !self.proto3_optional);
        index.map(|it| it as usize)
    }
}

/// A standard option of type bool, interpreted or not.
pub(super) fn flag(options: &[u8], number: u32, name: &str) -> Option<bool> {
    let records = Reader(options).map_while(Result::ok);
    let values = records.filter_map(|record| match record {
        (it, Wire::Varint(value)) if it == number => Some(value != 0),
        (UNINTERPRETED, Wire::Bytes(bytes)) => {
            let option: prost_types::UninterpretedOption = prost::Message::decode(bytes).ok()?;
            let named =
                matches!(&option.name[..], [it] if !it.is_extension && it.name_part == name);
            named.then(|| option.identifier_value() == "true")
        }
        _ => None,
    });
    values.last()
}

/// `name` inside the package or message `scope`.
pub(super) fn join(scope: &str, name: &str) -> String {
    match scope {
        "" => name.to_owned(),
        _ => format!("{scope}.{name}"),
    }
}

/// `user_id` as `userId`: what a field is called in Protobuf's own JSON, unless it says otherwise.
pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut chars = word.chars();
        camel.extend(chars.next().map(|it| it.to_ascii_uppercase()));
        camel.extend(chars);
    }
    camel
}

/// `userId` as `user_id`.
pub(super) fn snake_case(name: &str) -> String {
    let spell = |it: char| {
        it.is_ascii_uppercase()
            .then_some('_')
            .into_iter()
            .chain([it.to_ascii_lowercase()])
    };
    name.chars().flat_map(spell).collect()
}

/// The name of the message that the map `field` stands for.
pub(super) fn entry_name(field: &str) -> String {
    camel_case(&format!("_{field}")) + "Entry"
}

fn options_of_types(
    messages: &mut [Message],
    enums: &mut [Enum],
    scope: &str,
    on: &mut OnOptions<'_>,
) {
    for it in enums {
        on("EnumOptions", scope, &mut it.options);
        for symbol in &mut it.symbols {
            on("EnumValueOptions", scope, &mut symbol.options);
        }
    }
    for it in messages {
        let scope = &join(scope, &it.name);
        on("MessageOptions", scope, &mut it.options);
        for field in it.fields.iter_mut().chain(&mut it.extensions) {
            on("FieldOptions", scope, &mut field.options);
        }
        for oneof in &mut it.oneofs {
            on("OneofOptions", scope, &mut oneof.options);
        }
        for range in &mut it.extension_ranges {
            on("ExtensionRangeOptions", scope, &mut range.options);
        }
        options_of_types(&mut it.messages, &mut it.enums, scope, on);
    }
}
