//! Options, strings and numbers. An option stays as it is spelled, except for what Wire would not read.

use prost_types::UninterpretedOption;
use prost_types::uninterpreted_option::NamePart;

use super::super::options;
use super::super::tokens::{escape, has_only_common_escapes, is_word, unescape, unquoted};
use super::{MAX_NESTING, Parsed, Parser};

/// What a part of an option's name takes in memory, beside its text.
const PART_BYTES: usize = 32;

impl Parser<'_> {
    /// Takes `option a = 1;` or a lone `;`, if that is next.
    pub(super) fn option_or_nothing(&mut self, out: &mut Vec<u8>) -> Parsed<bool> {
        if !self.skip("option") {
            return Ok(self.skip(";"));
        }
        self.option()?
            .iter()
            .for_each(|it| options::append(it, out));
        self.expect(";").map(|()| true)
    }

    /// [`Self::option_list`] as the bytes of an options message.
    pub(super) fn options_in_brackets(&mut self) -> Parsed<Vec<u8>> {
        let mut out = Vec::new();
        self.option_list()?
            .iter()
            .for_each(|it| options::append(it, &mut out));
        Ok(out)
    }

    /// `[a = 1, b = 2]`, if that is next.
    pub(super) fn option_list(&mut self) -> Parsed<Vec<UninterpretedOption>> {
        if !self.skip("[") {
            return Ok(Vec::new());
        }
        let mut all = self.option()?;
        while self.skip(",") {
            all.extend(self.option()?);
        }
        self.expect("]").map(|()| all)
    }

    /// The number of a field or symbol.
    pub(super) fn number(&mut self) -> Parsed<i32> {
        let word = self.signed_word("an integer")?;
        let number = integer(&word).and_then(|it| i32::try_from(it).ok());
        let number =
            number.ok_or_else(|| self.error("expected an integer of 32 bits before this"))?;
        // Wire reads an octal number as decimal, and no sign before a hexadecimal one.
        self.needs_printing |= word != number.to_string() && !word.starts_with("0x");
        Ok(number)
    }

    pub(super) fn is_at_string(&self) -> bool {
        self.token.starts_with(['"', '\''])
    }

    pub(super) fn utf8(&mut self) -> Parsed<String> {
        let text = String::from_utf8(self.string()?).ok();
        text.ok_or_else(|| self.error("the string before this is not UTF-8"))
    }

    /// Strings in a row are one.
    fn string(&mut self) -> Parsed<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            let Some(body) = unquoted(self.token) else {
                return self.expected("a string between two quotes");
            };
            self.needs_printing |= body.contains(['\0', '\n']) || !has_only_common_escapes(body);
            bytes.extend(unescape(body));
            self.take();
            if !self.is_at_string() {
                return Ok(bytes);
            }
        }
    }

    fn signed_word(&mut self, what: &str) -> Parsed<String> {
        let sign = if self.skip("-") { "-" } else { "" };
        self.needs_printing |= !sign.is_empty() || self.token.contains('+');
        Ok(format!("{sign}{}", self.word(what)?))
    }

    /// `a = [1, 2]` gives `a = 1` and `a = 2`.
    fn option(&mut self) -> Parsed<Vec<UninterpretedOption>> {
        let mut name = self.option_name()?;
        self.expect("=")?;
        let mut all = Vec::new();
        self.constants(&mut all, 0)?;
        let name_bytes = name.iter().map(|it| PART_BYTES + it.name_part.len()).sum();
        self.count_copies(all.len().saturating_sub(1), name_bytes)?;
        // Wire reads no `(a).b.(c) = 1`, but `(a).b = { [c]: 1 }`.
        let is_misread =
            |pair: &[NamePart]| matches!(pair, [a, b] if !a.is_extension && b.is_extension);
        let inner = name.split_off(
            name.windows(2)
                .position(is_misread)
                .map_or(name.len(), |at| at + 1),
        );
        self.needs_printing |= !inner.is_empty();
        for option in &mut all {
            if !inner.is_empty() {
                *option = inside(&inner, option);
            }
            option.name.clone_from(&name);
        }
        Ok(all)
    }

    fn option_name(&mut self) -> Parsed<Vec<NamePart>> {
        let mut parts = Vec::new();
        loop {
            let is_extension = self.skip("(");
            let name_part = match self.token.find('.') {
                _ if is_extension => self.dotted_name()?,
                Some(0) => return self.expected("the name of an option"),
                Some(end) if is_word(self.token.split_at(end).0) => self.take_start(end),
                _ => self.word("the name of an option")?.to_owned(),
            };
            if is_extension {
                self.expect(")")?;
            }
            parts.push(NamePart {
                name_part,
                is_extension,
            });
            if !self.token.starts_with('.') {
                return Ok(parts);
            }
            if self.skip(".") {
                self.needs_printing |= self.token != "(";
            } else {
                self.take_start(1);
            }
        }
    }

    /// Takes the first bytes of a longer word.
    fn take_start(&mut self, bytes: usize) -> String {
        let (start, rest) = self.token.split_at(bytes);
        self.token = rest;
        start.to_owned()
    }

    /// Adds a value, or the items of a list, as options without a name.
    fn constants(&mut self, all: &mut Vec<UninterpretedOption>, depth: usize) -> Parsed {
        if depth < MAX_NESTING && self.skip("[") {
            while self.token != "]" {
                self.constants(all, depth + 1)?;
                if !self.skip(",") {
                    break;
                }
            }
            return self.expect("]");
        }
        let mut option = UninterpretedOption::default();
        if self.skip("{") {
            option.aggregate_value = Some(self.aggregate()?);
        } else if self.is_at_string() {
            option.string_value = Some(self.string()?);
        } else {
            option = of_word(&self.signed_word("a constant")?);
        }
        all.push(option);
        Ok(())
    }

    /// The tokens up to the closing brace, with a space between them.
    fn aggregate(&mut self) -> Parsed<String> {
        let (mut tokens, mut depth) = (Vec::new(), 0_usize);
        while depth > 0 || self.token != "}" {
            depth = depth + usize::from(self.token == "{") - usize::from(self.token == "}");
            if self.token.is_empty() {
                return self.expected("'}'");
            } else if self.is_at_string() {
                tokens.push(format!("\"{}\"", escape(&self.string()?)));
            } else if is_word(self.token)
                && (self.token != "-" || self.rest.clone().next().is_some_and(is_word))
            {
                tokens.extend(options::word(&of_word(&self.signed_word("a constant")?)));
            } else {
                tokens.push(self.take().to_owned());
            }
        }
        let mut format = TextFormat {
            rest: &tokens,
            out: Vec::new(),
        };
        let is_readable = format.members("", 0).is_some();
        self.require(
            is_readable,
            "Java's clients can not read this option; write it as { name: value, ... }",
        );
        self.needs_printing |= format.out != tokens;
        self.take();
        Ok(if is_readable { &format.out } else { &tokens }.join(" "))
    }
}

/// Rewrites tokens of Protobuf's text format into the part of it that Wire reads: braces, and a colon before any other value.
/// Each method gives `None` where that is not possible.
struct TextFormat<'a> {
    rest: &'a [String],
    out: Vec<String>,
}

impl<'a> TextFormat<'a> {
    fn members(&mut self, end: &str, depth: usize) -> Option<()> {
        while self.peek() != end {
            self.key()?;
            if self.skip(":") || !matches!(self.peek(), "{" | "<") {
                self.out.push(":".to_owned());
            }
            self.value(depth)?;
            _ = self.copy(",") || self.copy(";");
        }
        self.skip(end);
        Some(())
    }

    fn key(&mut self) -> Option<()> {
        if !self.copy("[") {
            return (is_word(self.peek()) && self.copy(self.peek())).then_some(());
        }
        let (words, rest) = self
            .rest
            .split_at(self.rest.iter().position(|it| !is_word(it))?);
        self.rest = rest;
        self.out.push(words.concat());
        (!words.is_empty() && self.copy("]")).then_some(())
    }

    fn value(&mut self, depth: usize) -> Option<()> {
        match (depth < MAX_NESTING).then_some(self.peek())? {
            open @ ("{" | "<") => {
                self.skip(open);
                self.out.push("{".to_owned());
                self.members(if open == "{" { "}" } else { ">" }, depth + 1)?;
                self.out.push("}".to_owned());
            }
            "[" => {
                let mut has_more = self.copy("[");
                while has_more && self.peek() != "]" {
                    self.value(depth + 1)?;
                    has_more = self.copy(",");
                }
                self.copy("]").then_some(())?;
            }
            token if is_word(token) || token.starts_with('"') => _ = self.copy(token),
            _ => return None,
        }
        Some(())
    }

    fn peek(&self) -> &'a str {
        self.rest.first().map_or("", String::as_str)
    }

    fn skip(&mut self, token: &str) -> bool {
        self.peek() == token && self.rest.split_off_first().is_some()
    }

    fn copy(&mut self, token: &str) -> bool {
        self.skip(token)
            .then(|| self.out.push(token.to_owned()))
            .is_some()
    }
}

/// The value of `option` in braces, under each of `names`.
fn inside(names: &[NamePart], option: &UninterpretedOption) -> UninterpretedOption {
    let keys = names.iter().map(|it| match it.is_extension {
        true => format!("[ {} ] : ", it.name_part),
        false => format!("{} : ", it.name_part),
    });
    let value = match option.aggregate_value.as_deref() {
        Some("") => "{ }".to_owned(),
        _ => options::value_text(option),
    };
    UninterpretedOption {
        aggregate_value: Some(
            Vec::from_iter(keys).join("{ ") + &value + &" }".repeat(names.len() - 1),
        ),
        ..UninterpretedOption::default()
    }
}

/// An option with the number or symbol `word`.
fn of_word(word: &str) -> UninterpretedOption {
    let mut option = UninterpretedOption::default();
    let is_number = word
        .trim_start_matches(['-', '.'])
        .starts_with(|it: char| it.is_ascii_digit());
    if let Some(number) = integer(word).and_then(|it| it.try_into().ok()) {
        option.positive_int_value = Some(number);
    } else if let Some(number) = integer(word).and_then(|it| it.try_into().ok()) {
        option.negative_int_value = Some(number);
    } else if is_number && let Ok(number) = word.trim_end_matches(['f', 'F']).parse() {
        option.double_value = Some(number);
    } else {
        option.identifier_value = Some(word.to_owned());
    }
    option
}

/// A decimal, hexadecimal or octal integer.
fn integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |it| (-1, it));
    let number = match digits.split_at_checked(2) {
        Some(("0x" | "0X", digits)) => u64::from_str_radix(digits, 16),
        _ if digits.starts_with('0') && !digits.contains(['8', '9']) => {
            u64::from_str_radix(digits, 8)
        }
        _ => digits.parse(),
    };
    Some(sign * i128::from(number.ok()?))
}
