//! Java's syntax for login modules, in `sasl.jaas.config` and in JAAS files.
//!
//! ```text
//! file    { section '{' { module } '}' ';' }
//! module  class flag { key '=' value } ';'
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

/// A login module with its options.
#[derive(Clone, PartialEq, Eq)]
pub struct LoginModule {
    /// The name of its Java class.
    pub class: String,
    /// Its options, which hold passwords.
    pub options: BTreeMap<String, String>,
}

/// Why a text is no JAAS configuration. The text is never quoted: any word of it may be a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JaasError {
    /// There is nothing, or something else.
    #[error("it must begin with the class of a login module")]
    NoModule,
    /// There are several modules where one is read.
    #[error("it must have exactly one login module")]
    SeveralModules,
    /// The word behind the class is wrong.
    #[error("one of required, requisite, sufficient and optional must follow the class")]
    Flag,
    /// The option with this number, from 1, is wrong.
    #[error("option {0} is not name=\"value\"")]
    Option(usize),
    /// The text ends within a module.
    #[error("a login module must end with a semicolon")]
    Unfinished,
    /// A line ends within quotes.
    #[error("a closing quote is missing")]
    Quote,
    /// A file has something else than sections.
    #[error("a section must be written as Name {{ ... }};")]
    Section,
}

impl LoginModule {
    /// The one module in a value of `sasl.jaas.config`.
    ///
    /// # Errors
    /// What is wrong with the text.
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        let mut tokens = tokens(text)?.into_iter();
        let module = Self::read(tokens.next(), &mut tokens)?;
        if tokens.next().is_some() {
            return Err(JaasError::SeveralModules);
        }
        Ok(module)
    }

    /// The value of an option.
    #[must_use]
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    fn read(
        first: Option<Token>,
        tokens: &mut impl Iterator<Item = Token>,
    ) -> Result<Self, JaasError> {
        let Some(Token::Text(class)) = first else {
            return Err(JaasError::NoModule);
        };
        let is_flag = |word: &str| FLAGS.iter().any(|flag| flag.eq_ignore_ascii_case(word));
        if !matches!(tokens.next(), Some(Token::Text(word)) if is_flag(&word)) {
            return Err(JaasError::Flag);
        }
        let mut options = BTreeMap::new();
        loop {
            let first = tokens.next().ok_or(JaasError::Unfinished)?;
            if first == Token::Sign(';') {
                return Ok(Self { class, options });
            }
            let (Token::Text(key), Some(Token::Sign('=')), Some(Token::Text(value))) =
                (first, tokens.next(), tokens.next())
            else {
                return Err(JaasError::Option(options.len() + 1));
            };
            options.insert(key, value);
        }
    }
}

impl fmt::Debug for LoginModule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with {} options", self.class, self.options.len())
    }
}

/// The modules of a JAAS file by the names of its sections, such as `KafkaServer`.
///
/// # Errors
/// What is wrong with the text.
pub fn jaas_sections(text: &str) -> Result<BTreeMap<String, Vec<LoginModule>>, JaasError> {
    let mut tokens = tokens(text)?.into_iter();
    let mut sections = BTreeMap::new();
    while let Some(first) = tokens.next() {
        let (Token::Text(name), Some(Token::Sign('{'))) = (first, tokens.next()) else {
            return Err(JaasError::Section);
        };
        let mut modules = Vec::new();
        while let Some(first) = tokens.next().filter(|it| *it != Token::Sign('}')) {
            modules.push(LoginModule::read(Some(first), &mut tokens)?);
        }
        if tokens.next() != Some(Token::Sign(';')) {
            return Err(JaasError::Section);
        }
        sections.insert(name, modules);
    }
    Ok(sections)
}

#[derive(PartialEq, Eq)]
enum Token {
    /// A word, or what stood in quotes.
    Text(String),
    Sign(char),
}

fn tokens(text: &str) -> Result<Vec<Token>, JaasError> {
    let is_of_word = |c: &char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_' | '$');
    let (mut rest, mut tokens) = (text.chars().peekable(), Vec::new());
    while let Some(first) = rest.next() {
        match first {
            '"' | '\'' => tokens.push(Token::Text(quoted(first, &mut rest)?)),
            '/' if rest.next_if_eq(&'*').is_some() => {
                while rest.any(|c| c == '*') && rest.next_if_eq(&'/').is_none() {}
            }
            '/' if rest.peek() == Some(&'/') => drop(rest.find(|c| *c == '\n')),
            _ if first.is_whitespace() => {}
            _ if is_of_word(&first) => {
                let behind = std::iter::from_fn(|| rest.next_if(is_of_word));
                tokens.push(Token::Text([first].into_iter().chain(behind).collect()));
            }
            _ => tokens.push(Token::Sign(first)),
        }
    }
    Ok(tokens)
}

/// What stands before the closing quote, with the escapes of Java's `StreamTokenizer`.
fn quoted(quote: char, rest: &mut Peekable<Chars<'_>>) -> Result<String, JaasError> {
    let mut text = String::new();
    loop {
        match rest.next() {
            None | Some('\n' | '\r') => return Err(JaasError::Quote),
            Some(end) if end == quote => return Ok(text),
            Some('\\') => text.push(escaped(rest).ok_or(JaasError::Quote)?),
            Some(other) => text.push(other),
        }
    }
}

fn escaped(rest: &mut Peekable<Chars<'_>>) -> Option<char> {
    Some(match rest.next()? {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        first @ '0'..='7' => {
            let more = std::iter::from_fn(|| rest.next_if(|c| c.is_digit(8))?.to_digit(8));
            let more = more.take(if first <= '3' { 2 } else { 1 });
            char::from_u32(more.fold(first.to_digit(8)?, |code, digit| code * 8 + digit))?
        }
        other => other,
    })
}

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
