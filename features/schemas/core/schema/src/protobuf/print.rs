//! A descriptor as text.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::IntoBTree;

use super::descriptor::{
    Enum, Field, File, GROUP, Message, REPEATED, REQUIRED, Range, Service, camel_case, entry_name,
    join,
};
use super::options::Options;
use super::tokens::escape;
use super::wire::{MAX_NUMBER, Scalar};
use crate::{MAX_SCHEMA_BYTES, SchemaError};

/// Full names make a text longer than the one that it was made of.
const MAX_PRINTED_BYTES: usize = 4 * MAX_SCHEMA_BYTES;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// For a file that comes from the parser. Its names and options stay as they are written.
    Unlinked,
    /// In the order of the descriptor. Every declared message keeps its index.
    AsDeclared,
    /// One text for all spellings of a schema: imports by name, fields by number, and every map as `map<K, V>`.
    Normalized,
    /// The same with each import once, and with symbols by number and name. It is only compared: the first symbol is the default
    /// in proto2 and must be 0 in proto3, so a text that is stored keeps their order.
    Canonical,
}

/// The text of a parsed file, which needs none of its imports.
pub(super) fn unlinked(parsed: &File) -> Result<String, SchemaError> {
    file(parsed, &Options::default(), Style::Unlinked)
}

pub(super) fn file(file: &File, options: &Options, style: Style) -> Result<String, SchemaError> {
    let is_proto3 = file.is_proto3();
    let mut out = Printer {
        text: String::new(),
        depth: 0,
        options,
        style,
        is_proto3,
    };
    out.line(&format!(
        "syntax = \"proto{}\";",
        if is_proto3 { 3 } else { 2 }
    ))?;
    if !file.package.is_empty() {
        out.line(&format!("package {};", file.package))?;
    }
    out.gap();
    let public: BTreeSet<_> = file.public_imports.iter().into_btree();
    let weak: BTreeSet<_> = file.weak_imports.iter().into_btree();
    let mut imports = out.ordered(file.imports.iter().zip(0..), |it| it.0);
    if style == Style::Canonical {
        imports.dedup_by_key(|it| it.0);
    }
    for (name, index) in imports {
        let marks = [("public ", &public), ("weak ", &weak)];
        let mark = marks
            .iter()
            .find(|it| it.1.contains(&index))
            .map_or("", |it| it.0);
        out.line(&format!("import {mark}\"{}\";", escape(name.as_bytes())))?;
    }
    out.gap();
    out.options("FileOptions", &file.options)?;
    let mut scope = out.scope(&file.package, &file.messages, &[], &file.extensions);
    out.types(&mut scope, &file.enums, &file.extensions)?;
    for service in &file.services {
        out.service(service)?;
    }
    Ok(out.text.trim_end().to_owned() + "\n")
}

struct Printer<'a> {
    text: String,
    depth: usize,
    options: &'a Options,
    style: Style,
    is_proto3: bool,
}

/// A file or message whose parts are being printed.
struct Scope<'a> {
    name: &'a str,
    /// The messages that have a declaration of their own.
    declared: Vec<&'a Message>,
    /// Groups and entries of maps by the type name of their field, until that has declared them.
    inline: BTreeMap<String, &'a Message>,
}

type Printed = Result<(), SchemaError>;

impl Printer<'_> {
    fn scope<'m>(
        &self,
        name: &'m str,
        messages: &'m [Message],
        fields: &[Field],
        extensions: &[Field],
    ) -> Scope<'m> {
        let full = |local: &str| match self.style {
            Style::Unlinked => local.to_owned(),
            Style::AsDeclared | Style::Normalized | Style::Canonical => {
                format!(".{}", join(name, local))
            }
        };
        let lists = fields
            .iter()
            .filter(|it| it.label == REPEATED && it.kind != GROUP);
        let maps: BTreeSet<_> = lists
            .filter(|it| it.type_name == full(&entry_name(&it.name)))
            .map(|it| &it.type_name)
            .into_btree();
        let groups = fields
            .iter()
            .chain(extensions)
            .filter(|it| it.kind == GROUP);
        let groups: BTreeSet<_> = groups.map(|it| &it.type_name).into_btree();
        let mut scope = Scope {
            name,
            declared: Vec::new(),
            inline: BTreeMap::new(),
        };
        for message in messages.iter().rev() {
            let name = full(&message.name);
            let may_go = match self.style {
                Style::Unlinked => message.is_implied(),
                // A declared message would get another index if an entry before it became a `map<K, V>`.
                Style::AsDeclared => scope.declared.is_empty(),
                Style::Normalized | Style::Canonical => true,
            };
            if groups.contains(&name) || (may_go && maps.contains(&name) && message.is_map_entry())
            {
                scope.inline.insert(name, message);
            } else {
                scope.declared.push(message);
            }
        }
        scope.declared.reverse();
        scope
    }

    fn types(&mut self, scope: &mut Scope<'_>, enums: &[Enum], extensions: &[Field]) -> Printed {
        for message in &scope.declared {
            self.gap();
            self.body(&format!("message {}", message.name), message, scope.name)?;
        }
        for it in enums {
            self.enumeration(it)?;
        }
        let extensions = self.ordered(extensions, |it| (&it.extendee, it.number));
        for fields in extensions.chunk_by(|a, b| a.extendee == b.extendee) {
            self.gap();
            self.open(&format!(
                "extend {}",
                fields.first().map_or("", |it| &it.extendee)
            ))?;
            fields.iter().try_for_each(|it| self.field(it, scope))?;
            self.close()?;
        }
        Ok(())
    }

    fn body(&mut self, head: &str, message: &Message, outer: &str) -> Printed {
        let name = join(outer, &message.name);
        let mut scope = self.scope(
            &name,
            &message.messages,
            &message.fields,
            &message.extensions,
        );
        self.open(head)?;
        self.options("MessageOptions", &message.options)?;
        self.ranges("reserved", &message.reserved, false)?;
        self.reserved_names(&message.reserved_names)?;
        self.ranges("extensions", &message.extension_ranges, false)?;
        let fields = self.ordered(&message.fields, |it| it.number);
        let mut members: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for field in &fields {
            members.entry(field.oneof()).or_default().push(*field);
        }
        for field in fields {
            let Some(oneof) = field.oneof().and_then(|it| message.oneofs.get(it)) else {
                self.field(field, &mut scope)?;
                continue;
            };
            if let Some(members) = members.remove(&field.oneof()) {
                self.open(&format!("oneof {}", oneof.name))?;
                self.options("OneofOptions", &oneof.options)?;
                members
                    .iter()
                    .try_for_each(|it| self.field(it, &mut scope))?;
                self.close()?;
            }
        }
        self.types(&mut scope, &message.enums, &message.extensions)?;
        self.close()
    }

    fn field(&mut self, field: &Field, scope: &mut Scope<'_>) -> Printed {
        let label = match field.label {
            _ if field.oneof().is_some() => "",
            REPEATED => "repeated ",
            REQUIRED => "required ",
            _ if field.proto3_optional || !self.is_proto3 => "optional ",
            _ => "",
        };
        let mut options = Vec::new();
        options.extend(
            field
                .default_value
                .as_ref()
                .map(|it| match Scalar::of(field.kind) {
                    Some(Scalar::String) => format!("default = \"{}\"", escape(it.as_bytes())),
                    Some(Scalar::Bytes) => format!("default = \"{it}\""),
                    _ => format!("default = {it}"),
                }),
        );
        if !field.json_name.is_empty() && field.json_name != camel_case(&field.name) {
            options.push(format!(
                "json_name = \"{}\"",
                escape(field.json_name.as_bytes())
            ));
        }
        options.extend(self.options.spell("FieldOptions", &field.options)?);
        let (name, end) = (
            &field.name,
            format!("= {}{}", field.number, bracketed(&options)),
        );
        let is_own_entry = |it: &&Message| it.is_map_entry() && it.name == entry_name(name);
        let may_declare = field.kind == GROUP
            || (field.label == REPEATED
                && scope.inline.get(&field.type_name).is_some_and(is_own_entry));
        match may_declare
            .then(|| scope.inline.remove(&field.type_name))
            .flatten()
        {
            Some(group) if field.kind == GROUP => self.body(
                &format!("{label}group {} {end}", group.name),
                group,
                scope.name,
            ),
            Some(entry) => {
                let types: Vec<_> = entry.fields.iter().map(type_name).collect();
                self.line(&format!("map<{}> {name} {end};", types.join(", ")))
            }
            None => self.line(&format!("{label}{} {name} {end};", type_name(field))),
        }
    }

    fn enumeration(&mut self, it: &Enum) -> Printed {
        self.gap();
        self.open(&format!("enum {}", it.name))?;
        self.options("EnumOptions", &it.options)?;
        self.ranges("reserved", &it.reserved, true)?;
        self.reserved_names(&it.reserved_names)?;
        let mut symbols = Vec::from_iter(&it.symbols);
        if self.style == Style::Canonical {
            symbols.sort_unstable_by_key(|it| (it.number, &it.name));
        }
        for symbol in symbols {
            let options = bracketed(&self.options.spell("EnumValueOptions", &symbol.options)?);
            self.line(&format!("{} = {}{options};", symbol.name, symbol.number))?;
        }
        self.close()
    }

    fn service(&mut self, service: &Service) -> Printed {
        self.gap();
        self.open(&format!("service {}", service.name))?;
        self.options("ServiceOptions", &service.options)?;
        for it in &service.methods {
            let stream = |streams: bool| if streams { "stream " } else { "" };
            let (input, output) = (stream(it.input_streams), stream(it.output_streams));
            let head = format!(
                "rpc {}({input}{}) returns ({output}{})",
                it.name, it.input, it.output
            );
            if self.options.spell("MethodOptions", &it.options)?.is_empty() {
                self.line(&(head + ";"))?;
                continue;
            }
            self.open(&head)?;
            self.options("MethodOptions", &it.options)?;
            self.close()?;
        }
        self.close()
    }

    fn ranges(&mut self, word: &str, ranges: &[Range], of_enum: bool) -> Printed {
        let max = if of_enum {
            i32::MAX
        } else {
            MAX_NUMBER.cast_signed()
        };
        for range in self.ordered(ranges, |it| it.start) {
            let end = match range.end.saturating_sub((!of_enum).into()) {
                last if last == range.start => String::new(),
                last if last >= max => " to max".to_owned(),
                last => format!(" to {last}"),
            };
            let options = bracketed(
                &self
                    .options
                    .spell("ExtensionRangeOptions", &range.options)?,
            );
            self.line(&format!("{word} {}{end}{options};", range.start))?;
        }
        Ok(())
    }

    fn reserved_names(&mut self, names: &[String]) -> Printed {
        let mut names = self.ordered(names, |it| *it).into_iter();
        names.try_for_each(|it| self.line(&format!("reserved \"{}\";", escape(it.as_bytes()))))
    }

    fn options(&mut self, target: &str, bytes: &[u8]) -> Printed {
        let options = self.options.spell(target, bytes)?;
        options
            .iter()
            .try_for_each(|it| self.line(&format!("option {it};")))
    }

    fn ordered<T, K: Ord>(
        &self,
        items: impl IntoIterator<Item = T>,
        key: impl Fn(&T) -> K,
    ) -> Vec<T> {
        let mut items: Vec<_> = items.into_iter().collect();
        if matches!(self.style, Style::Normalized | Style::Canonical) {
            items.sort_by_key(key);
        }
        items
    }

    fn open(&mut self, head: &str) -> Printed {
        self.line(&format!("{head} {{"))?;
        self.depth += 1;
        Ok(())
    }

    fn close(&mut self) -> Printed {
        self.depth -= 1;
        self.line("}")
    }

    fn gap(&mut self) {
        if !self.text.ends_with("\n\n") && !self.text.ends_with("{\n") {
            self.text.push('\n');
        }
    }

    fn line(&mut self, line: &str) -> Printed {
        self.text
            .extend(std::iter::repeat_n("  ", self.depth).chain([line, "\n"]));
        if self.text.len() > MAX_PRINTED_BYTES {
            let reason =
                format!("with full names the schema has more than {MAX_PRINTED_BYTES} bytes");
            return Err(SchemaError(reason));
        }
        Ok(())
    }
}

fn type_name(field: &Field) -> &str {
    match Scalar::of(field.kind) {
        Some(scalar) if field.type_name.is_empty() => scalar.name(),
        _ => &field.type_name,
    }
}

fn bracketed(options: &[String]) -> String {
    match options {
        [] => String::new(),
        _ => format!(" [{}]", options.join(", ")),
    }
}
