//! From a definition to a parsed schema, with all that it refers to.

use std::collections::BTreeSet;

use chronik_schema::{Import, MAX_DEPTH, Rules, Schema, SchemaError};

use super::{Image, Version};
use crate::{Definition, subject};

/// The most schemas that one reaches through its references.
pub(crate) const MAX_IMPORTS: usize = 1_000;

/// Each schema once, behind those that it refers to.
#[derive(Default)]
struct Gathered<'a> {
    /// Of two references with one name the first counts. So a circle ends, which only another registry can have made.
    names: BTreeSet<&'a str>,
    imports: Vec<Import<'a>>,
}

impl Image {
    /// The schema of a version.
    ///
    /// # Errors
    /// Its text is no schema, or a version that it refers to is gone.
    pub fn schema(&self, version: &Version) -> Result<Schema, SchemaError> {
        self.parse(version.context(), &version.definition, Rules::Stored)
    }

    /// The bytes of text that [`Self::schema`] would parse.
    pub(crate) fn bytes_to_parse(&self, version: &Version) -> usize {
        let mut gathered = Gathered::default();
        drop(self.gather(version.context(), &version.definition, 0, &mut gathered));
        let imported = gathered.imports.iter().map(|it| it.text.len());
        version.definition.text.len() + imported.sum::<usize>()
    }

    pub(crate) fn parse(
        &self,
        context: &str,
        definition: &Definition,
        rules: Rules,
    ) -> Result<Schema, SchemaError> {
        let mut gathered = Gathered::default();
        self.gather(context, definition, 0, &mut gathered)?;
        Schema::parse(
            definition.format,
            &definition.text,
            &gathered.imports,
            rules,
        )
    }

    fn gather<'a>(
        &'a self,
        context: &str,
        definition: &'a Definition,
        depth: usize,
        gathered: &mut Gathered<'a>,
    ) -> Result<(), SchemaError> {
        for reference in &definition.references {
            let (name, number) = (reference.name.as_str(), reference.version);
            if !gathered.names.insert(name) {
                continue;
            }
            if depth == MAX_DEPTH || gathered.names.len() > MAX_IMPORTS {
                return Err(SchemaError(format!(
                    "its references reach more than {MAX_IMPORTS} schemas, or {MAX_DEPTH} levels"
                )));
            }
            let subject = subject::within(context, &reference.subject);
            let gone = || {
                SchemaError(format!(
                    "it refers to version {number} of {subject}, which does not exist"
                ))
            };
            let version = self.version(&subject, number).ok_or_else(gone)?;
            self.gather(version.context(), &version.definition, depth + 1, gathered)?;
            let text = &version.definition.text;
            gathered.imports.push(Import { name, text });
        }
        Ok(())
    }
}
