//! The syntax of `java.util.regex`, with which Java's clients compile every pattern when they load a schema.
//!
//! In doubt a pattern passes: with `\Q` or the flag `x`, with any lookbehind, and with the name of any script or block.

/// The names of `\p{...}` beside the categories of one or two letters.
const PROPERTIES: [&str; 14] = [
    "all", "ASCII", "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print",
    "Punct", "Space", "Upper", "XDigit",
];

type Checked<T = ()> = Result<T, &'static str>;

/// What is left of a pattern.
struct Scanner<'a>(&'a str);

/// The error says why Java does not compile `source`.
pub(super) fn check(source: &str) -> Checked {
    let has_comments = |group: &str| Scanner(group).run(is_flag).contains('x');
    if source.contains("\\Q") || source.split("(?").skip(1).any(has_comments) {
        return Ok(());
    }
    let (mut rest, mut open, mut can_repeat) = (Scanner(source), 0_usize, false);
    while let Some(char) = rest.take() {
        let follows_atom = std::mem::replace(&mut can_repeat, !"|(?*+{".contains(char));
        match char {
            '\\' => _ = rest.escape(false)?,
            '[' => rest.class()?,
            '(' => open += usize::from(rest.opens_group()?),
            ')' => open = open.checked_sub(1).ok_or("a ) closes no group")?,
            '?' | '*' | '+' if !follows_atom => return Err("a ?, * or + has nothing to repeat"),
            '{' => rest.counts().ok_or("a { begins no repetition; write \\{")?,
            _ => {}
        }
        _ = "?*+{".contains(char) && (rest.skip("?") || rest.skip("+"));
    }
    require(open == 0, "a group is not closed")
}

impl<'a> Scanner<'a> {
    /// After a `(`. It opens none if it only sets flags.
    fn opens_group(&mut self) -> Checked<bool> {
        if !self.skip("?")
            || [":", "=", "!", ">", "<=", "<!"]
                .iter()
                .any(|it| self.skip(it))
        {
            return Ok(true);
        }
        if self.skip("<") {
            return self.group_name().map(|()| true);
        }
        self.run(is_flag);
        let opens = self.skip(":");
        require(
            opens || self.skip(")"),
            "a (? begins no known kind of group",
        )
        .map(|()| opens)
    }

    fn group_name(&mut self) -> Checked {
        let name = self.run(|it| it.is_ascii_alphanumeric());
        let is_name = name.starts_with(|it: char| it.is_ascii_alphabetic());
        require(
            is_name && self.skip(">"),
            "the name of a group has only letters and digits",
        )
    }

    /// After a `{`.
    fn counts(&mut self) -> Option<()> {
        let counts = self.run(|it| it.is_ascii_digit() || it == ',');
        let (min, max) = counts.split_once(',').unwrap_or((counts, ""));
        let min: i32 = min.parse().ok()?;
        ((max.is_empty() || min <= max.parse().ok()?) && self.skip("}")).then_some(())
    }

    /// After a `[`. Classes nest, and a `]` at the start of one is a character.
    fn class(&mut self) -> Checked {
        let (mut open, mut is_first) = (1_usize, true);
        while open > 0 {
            _ = is_first && self.skip("^");
            let opens = self.skip("[");
            if opens {
                open += 1;
            } else if !is_first && self.skip("]") {
                open -= 1;
            } else if !self.skip("&&")
                && let Some(first) = self.member()?
                && !["-[", "-]"].iter().any(|it| self.0.starts_with(it))
                && self.skip("-")
            {
                require(
                    self.member()? >= Some(first),
                    "a range has no end above its start; write \\-",
                )?;
            }
            is_first = opens;
        }
        Ok(())
    }

    /// The code of a character in a class, or `None` for a class such as `\d`.
    fn member(&mut self) -> Checked<Option<u32>> {
        match self
            .take()
            .ok_or("a [ is not closed; in a class, write \\[ and \\]")?
        {
            '\\' => self.escape(true),
            char => Ok(Some(char.into())),
        }
    }

    /// After a `\`. It gives the same as [`Self::member`].
    fn escape(&mut self, in_class: bool) -> Checked<Option<u32>> {
        let code = match self.take().ok_or("it ends with a backslash")? {
            'd' | 'D' | 'h' | 'H' | 's' | 'S' | 'w' | 'W' | 'V' => return Ok(None),
            'b' if !in_class && self.skip("{g}") => return Ok(None),
            '1'..='9' | 'A' | 'b' | 'B' | 'G' | 'R' | 'X' | 'z' | 'Z' if !in_class => {
                return Ok(None);
            }
            'k' if !in_class && self.skip("<") => return self.group_name().map(|()| None),
            'p' | 'P' => return self.property().map(|()| None),
            'N' if self.in_braces().is_some() => return Ok(None),
            '0' => (1..=3).rev().find_map(|digits| self.code(digits, 8)),
            'x' => self
                .code(2, 16)
                .or_else(|| u32::from_str_radix(self.in_braces()?, 16).ok()),
            'u' => self.code(4, 16).map(|first| self.with_low_surrogate(first)),
            'c' => self.take().map(|it| u32::from(it) ^ 64),
            letter if letter.is_ascii_alphanumeric() => {
                let mut controls = "atnvfre".chars().zip([7, 9, 10, 11, 12, 13, 27]);
                controls.find(|it| it.0 == letter).map(|it| it.1)
            }
            sign => Some(sign.into()),
        };
        code.map(Some).ok_or("it has an unknown escape")
    }

    fn with_low_surrogate(&mut self, first: u32) -> u32 {
        let mut ahead = Self(self.0);
        match (first, ahead.skip("\\u").then(|| ahead.code(4, 16))) {
            (0xd800..0xdc00, Some(Some(low @ 0xdc00..0xe000))) => {
                *self = ahead;
                0x10000 + ((first - 0xd800) << 10) + (low - 0xdc00)
            }
            _ => first,
        }
    }

    fn property(&mut self) -> Checked {
        const CATEGORIES: [char; 7] = ['C', 'L', 'M', 'N', 'P', 'S', 'Z'];
        let is_known = match self.in_braces() {
            Some(name) => {
                (name.len() <= 2 && name.starts_with(CATEGORIES))
                    || PROPERTIES.contains(&name)
                    || name.contains('=')
                    || ["Is", "In", "java"].iter().any(|it| name.starts_with(it))
            }
            None => self.take().is_some_and(|it| CATEGORIES.contains(&it)),
        };
        require(
            is_known,
            "it has an unknown property; use a short name such as \\p{L}",
        )
    }

    fn in_braces(&mut self) -> Option<&'a str> {
        let (inside, rest) = self.0.strip_prefix('{')?.split_once('}')?;
        self.0 = rest;
        Some(inside)
    }

    fn code(&mut self, digits: usize, radix: u32) -> Option<u32> {
        let (code, rest) = self.0.split_at_checked(digits)?;
        let code = code
            .chars()
            .try_fold(0, |all, it| Some(all * radix + it.to_digit(radix)?))?;
        self.0 = rest;
        Some(code)
    }

    fn run(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        let (run, rest) = self
            .0
            .split_at(self.0.find(|it| !belongs(it)).unwrap_or(self.0.len()));
        self.0 = rest;
        run
    }

    fn skip(&mut self, start: &str) -> bool {
        self.0
            .strip_prefix(start)
            .map(|rest| self.0 = rest)
            .is_some()
    }

    fn take(&mut self) -> Option<char> {
        let mut chars = self.0.chars();
        let first = chars.next();
        self.0 = chars.as_str();
        first
    }
}

fn is_flag(letter: char) -> bool {
    "cdimsuUx-".contains(letter)
}

fn require(holds: bool, reason: &'static str) -> Checked {
    holds.then_some(()).ok_or(reason)
}
