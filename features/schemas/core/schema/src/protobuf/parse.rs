//! From text to a descriptor with unresolved names.
//!
//! Confluent's registry and its Java clients parse with Square's Wire, and other clients with protoc's grammar. Each takes texts
//! that the other refuses. This parser takes both, and tells of a text that not every client would read.

mod fields;
mod values;

use super::descriptor::{self, Enum, File, Message, Method, Oneof, Range, Service, Symbol};
use super::tokens::{Tokens, is_identifier, is_word};
use super::wire::MAX_NUMBER;
use crate::SchemaError;
use crate::error::shortened;
use fields::Owner;

pub(super) const NO_EDITIONS: &str = "editions of Protobuf are not supported; use proto3 or proto2";
/// What Confluent calls a file that came as text.
const FILE_NAME: &str = "default";
/// The most messages inside each other, as in protoc.
const MAX_NESTING: usize = 31;
/// The most bytes that one file may repeat: `extend` its name for each field, `extensions` its options for each range, and an
/// option its name for each item of a list.
const MAX_COPIED_BYTES: usize = 4 << 20;
/// The number of the option `message_set_wire_format`.
const MESSAGE_SET: u32 = 1;

/// A parsed text.
#[derive(Debug)]
pub(super) struct Source {
    pub file: File,
    /// Wire or protoc would refuse or misread this spelling. Both read the file as it is printed.
    pub needs_printing: bool,
    /// The first reason why it can not be a new schema.
    pub fault: Option<SchemaError>,
}

pub(super) fn source(text: &str) -> Parsed<Source> {
    let mut parser = Parser {
        text,
        token: "",
        rest: Tokens(text),
        is_proto3: false,
        depth: 0,
        copied_bytes: 0,
        needs_printing: false,
        fault: None,
    };
    parser.take();
    Ok(Source {
        file: parser.file()?,
        needs_printing: parser.needs_printing,
        fault: parser.fault,
    })
}

type Parsed<T = ()> = Result<T, SchemaError>;

struct Parser<'a> {
    text: &'a str,
    /// The next token. Empty at the end of the text.
    token: &'a str,
    /// What follows that token.
    rest: Tokens<'a>,
    is_proto3: bool,
    /// The messages that are open.
    depth: usize,
    copied_bytes: usize,
    needs_printing: bool,
    fault: Option<SchemaError>,
}

/// Declarations.
impl Parser<'_> {
    fn file(&mut self) -> Parsed<File> {
        let mut file = File {
            name: FILE_NAME.to_owned(),
            syntax: self.syntax()?.to_owned(),
            ..File::default()
        };
        self.is_proto3 = file.is_proto3();
        while !self.token.is_empty() {
            if self.skip("package") {
                self.require(file.package.is_empty(), "a file has only one package");
                file.package = self.dotted_name()?;
                self.expect(";")?;
            } else if self.skip("import") {
                self.import(&mut file)?;
            } else if self.skip("message") {
                let name = self.name()?;
                file.messages.push(self.message(name, Owner::Message)?);
            } else if self.skip("enum") {
                file.enums.push(self.enumeration()?);
            } else if self.skip("service") {
                file.services.push(self.service()?);
            } else if self.skip_keyword("extend") {
                self.extend(&mut file.extensions, &mut file.messages)?;
            } else if !self.option_or_nothing(&mut file.options)? {
                return self.expected("a declaration, such as 'message'");
            }
        }
        Ok(file)
    }

    /// A descriptor names no syntax for proto2.
    fn syntax(&mut self) -> Parsed<&'static str> {
        if self.token == "edition" {
            return Err(SchemaError(NO_EDITIONS.to_owned()));
        }
        if !self.skip("syntax") {
            return Ok("");
        }
        self.expect("=")?;
        let syntax = match self.utf8()?.as_str() {
            "proto2" => "",
            "proto3" => "proto3",
            _ => return Err(self.error("the syntax must be proto3 or proto2")),
        };
        self.expect(";").map(|()| syntax)
    }

    fn import(&mut self, file: &mut File) -> Parsed {
        let index = i32::try_from(file.imports.len()).unwrap_or(i32::MAX);
        if self.skip("public") {
            file.public_imports.push(index);
        } else if self.skip("weak") {
            file.weak_imports.push(index);
        }
        file.imports.push(self.utf8()?);
        self.expect(";")
    }

    /// The body of a message or group.
    fn message(&mut self, name: String, owner: Owner) -> Parsed<Message> {
        if self.depth == MAX_NESTING {
            return Err(self.error(&format!("messages nest at most {MAX_NESTING} levels deep")));
        }
        let mut message = Message {
            name,
            ..Message::default()
        };
        self.depth += 1;
        self.block(|it| it.member(&mut message, owner))?;
        self.depth -= 1;
        for field in message.fields.iter_mut().filter(|it| it.proto3_optional) {
            let mark = if field.name.starts_with('_') {
                'X'
            } else {
                '_'
            };
            field.oneof_index = message.oneofs.len().try_into().ok();
            message.oneofs.push(Oneof {
                name: format!("{mark}{}", field.name),
                options: Vec::new(),
            });
        }
        if descriptor::flag(&message.options, MESSAGE_SET, "message_set_wire_format") == Some(true)
        {
            let ranges = message
                .reserved
                .iter_mut()
                .chain(&mut message.extension_ranges);
            let open = ranges.filter(|it| it.end == MAX_NUMBER.cast_signed() + 1);
            open.for_each(|it| it.end = i32::MAX);
        }
        Ok(message)
    }

    fn member(&mut self, message: &mut Message, owner: Owner) -> Parsed {
        if self.skip(";") {
            self.needs_printing |= owner == Owner::Group;
            return Ok(());
        }
        if self.skip("message") {
            let name = self.name()?;
            message.messages.push(self.message(name, Owner::Message)?);
        } else if self.skip("enum") {
            message.enums.push(self.enumeration()?);
        } else if self.skip("oneof") {
            self.oneof(message)?;
        } else if self.skip_keyword("extend") {
            self.extend(&mut message.extensions, &mut message.messages)?;
        } else if self.skip("reserved") {
            self.reserved(&mut message.reserved, &mut message.reserved_names, false)?;
        } else if self.skip("extensions") {
            self.extension_ranges(&mut message.extension_ranges)?;
        } else if !self.option_or_nothing(&mut message.options)? {
            message
                .fields
                .push(self.field(owner, &mut message.messages)?);
            return Ok(());
        }
        self.require(owner != Owner::Group, fields::ONLY_PLAIN_GROUPS);
        Ok(())
    }

    fn enumeration(&mut self) -> Parsed<Enum> {
        let mut own = Enum {
            name: self.name()?,
            ..Enum::default()
        };
        self.block(|it| {
            if it.option_or_nothing(&mut own.options)? {
                return Ok(());
            }
            if it.skip("reserved") {
                return it.reserved(&mut own.reserved, &mut own.reserved_names, true);
            }
            own.symbols.push(Symbol {
                name: it.name()?,
                number: it.expect("=").and_then(|()| it.number())?,
                options: it.options_in_brackets()?,
            });
            it.end_of_member()
        })?;
        Ok(own)
    }

    fn service(&mut self) -> Parsed<Service> {
        let mut service = Service {
            name: self.name()?,
            ..Service::default()
        };
        self.block(|it| {
            if !it.option_or_nothing(&mut service.options)? {
                service.methods.push(it.method()?);
            }
            Ok(())
        })?;
        Ok(service)
    }

    fn method(&mut self) -> Parsed<Method> {
        let side = |it: &mut Self| {
            it.expect("(")?;
            let side = (it.skip("stream"), it.dotted_name()?);
            it.expect(")").map(|()| side)
        };
        let mut method = Method::default();
        self.expect("rpc")?;
        method.name = self.name()?;
        (method.input_streams, method.input) = side(self)?;
        self.expect("returns")?;
        (method.output_streams, method.output) = side(self)?;
        if !self.skip(";") {
            self.block(|it| match it.option_or_nothing(&mut method.options)? {
                true => Ok(()),
                false => it.expected("'option' or '}'"),
            })?;
        }
        Ok(method)
    }

    fn reserved(
        &mut self,
        ranges: &mut Vec<Range>,
        names: &mut Vec<String>,
        of_enum: bool,
    ) -> Parsed {
        let has_names = self.is_at_string();
        loop {
            self.needs_printing |= has_names != self.is_at_string();
            match self.is_at_string() {
                true => names.push(self.utf8()?),
                false => ranges.push(self.range(of_enum)?),
            }
            if !self.skip(",") {
                return self.end_of_member();
            }
        }
    }

    fn extension_ranges(&mut self, all: &mut Vec<Range>) -> Parsed {
        let mut ranges = vec![self.range(false)?];
        while self.skip(",") {
            ranges.push(self.range(false)?);
        }
        let options = self.options_in_brackets()?;
        self.count_copies(ranges.len(), options.len())?;
        ranges
            .iter_mut()
            .for_each(|it| it.options.clone_from(&options));
        all.extend(ranges);
        self.expect(";")
    }

    fn range(&mut self, of_enum: bool) -> Parsed<Range> {
        let (min, max) = match of_enum {
            true => (i32::MIN, i32::MAX),
            false => (1, MAX_NUMBER.cast_signed()),
        };
        let start = self.number()?;
        let last = if !self.skip_keyword("to") {
            start
        } else if self.skip("max") {
            max
        } else {
            self.needs_printing |= self.token.contains(['x', 'X']);
            self.number()?
        };
        let fits = [start, last].iter().all(|it| (min..=max).contains(it));
        self.require(fits, "a field's number is from 1 to 536870911");
        Ok(Range {
            start,
            end: last.saturating_add((!of_enum).into()),
            options: Vec::new(),
        })
    }
}

/// Tokens and errors.
impl<'a> Parser<'a> {
    fn block(&mut self, mut statement: impl FnMut(&mut Self) -> Parsed) -> Parsed {
        self.expect("{")?;
        while !self.skip("}") {
            match self.token {
                "" => self.expected("'}'"),
                _ => statement(self),
            }?;
        }
        Ok(())
    }

    /// What a declaration names. Wire parses any word, but Java builds no descriptor with a dash or dot there.
    fn name(&mut self) -> Parsed<String> {
        let reason = "a name has only A-Z, a-z, 0-9 and _, and no digit first";
        self.require(is_identifier(self.token), reason);
        self.word("a name").map(str::to_owned)
    }

    /// A package or a type. Connectors make packages of topic names, such as `my-db.2024`.
    fn dotted_name(&mut self) -> Parsed<String> {
        let mut name = self.word("a name")?.to_owned();
        while is_word(self.token) && (name.ends_with('.') || self.token.starts_with('.')) {
            self.needs_printing = true;
            name.push_str(self.take());
        }
        Ok(name)
    }

    fn word(&mut self, what: &str) -> Parsed<&'a str> {
        match is_word(self.token) {
            true => Ok(self.take()),
            false => self.expected(what),
        }
    }

    /// Wire takes nothing more in the line after `; /* ... */`.
    fn end_of_member(&mut self) -> Parsed {
        let comment = self
            .rest
            .0
            .trim_start_matches([' ', '\t'])
            .strip_prefix("/*");
        if let Some((_, after)) = comment.and_then(|it| it.split_once("*/")) {
            self.needs_printing |= !after
                .trim_start_matches([' ', '\t', '\r'])
                .starts_with('\n');
        }
        self.expect(";")
    }

    /// For protoc a keyword also ends at a dot or dash, as in `repeated.a.B`.
    fn skip_keyword(&mut self, keyword: &str) -> bool {
        match self.token.strip_prefix(keyword) {
            Some(rest) if rest.starts_with(['.', '-']) => {
                (self.token, self.needs_printing) = (rest, true);
                true
            }
            _ => self.skip(keyword),
        }
    }

    fn skip(&mut self, token: &str) -> bool {
        (self.token == token).then(|| self.take()).is_some()
    }

    fn expect(&mut self, token: &str) -> Parsed {
        match self.skip(token) {
            true => Ok(()),
            false => self.expected(&format!("'{token}'")),
        }
    }

    fn take(&mut self) -> &'a str {
        self.needs_printing |= !self.rest.skip_gap();
        std::mem::replace(&mut self.token, self.rest.next().unwrap_or_default())
    }

    fn count_copies(&mut self, copies: usize, bytes: usize) -> Parsed {
        self.copied_bytes += copies * bytes;
        match self.copied_bytes {
            ..=MAX_COPIED_BYTES => Ok(()),
            _ => Err(self.error("too many fields, ranges or items share long names or options")),
        }
    }

    /// A rule for new schemas. Stored ones may break it.
    fn require(&mut self, holds: bool, reason: &str) {
        if !holds && self.fault.is_none() {
            self.fault = Some(self.error(reason));
        }
    }

    fn expected<T>(&self, what: &str) -> Parsed<T> {
        Err(self.error(&match self.token {
            "" => format!("expected {what}, but reached end of file"),
            found => format!("expected {what}, but found '{}'", shortened(found)),
        }))
    }

    fn error(&self, reason: &str) -> SchemaError {
        let position = self.text.len() - self.rest.0.len() - self.token.len();
        let before = self.text.split_at(position).0;
        let line = before.split('\n').count();
        let column = before.chars().rev().take_while(|it| *it != '\n').count() + 1;
        SchemaError(format!("line {line}, column {column}: {reason}"))
    }
}
