//! `schema diff`.

use chronik_client::{ClientResult, plain};
use serde_json::json;

use super::Run;
use crate::args::OutputFormat;
use crate::output::write_json;

impl Run<'_> {
    pub(super) fn diff(
        &mut self,
        subject: &str,
        old: Option<i32>,
        new: Option<i32>,
    ) -> ClientResult<()> {
        let found = self.session.difference(subject, old, new)?;
        if self.format == OutputFormat::Json {
            return Ok(write_json(&json!(found), self.out)?);
        }
        let (old, new) = (found.old, found.new);
        writeln!(self.out, "--- version {old}\n+++ version {new}")?;
        found
            .lines
            .iter()
            .try_for_each(|it| writeln!(self.out, "{it}"))?;
        writeln!(self.out)?;
        for (name, reader, writer, reasons) in [
            ("backward", new, old, found.backward),
            ("forward", old, new, found.forward),
        ] {
            let can = if reasons.is_empty() { "can" } else { "can not" };
            writeln!(
                self.out,
                "{name}: version {reader} {can} read the records of version {writer}"
            )?;
            reasons
                .iter()
                .try_for_each(|it| writeln!(self.out, "  {}", plain(it)))?;
        }
        Ok(found
            .warnings
            .iter()
            .try_for_each(|it| writeln!(self.out, "warning: {}", plain(it)))?)
    }
}
