//! JSON Schema.

#![allow(clippy::unused_self, reason = "the format is refused")]

use crate::{Budget, Direction, Finding, Import, PayloadError, Rules, SchemaError, Visitor};

#[derive(Debug)]
pub(crate) enum Schema {}

impl Schema {
    pub(crate) fn parse(
        _text: &str,
        _imports: &[Import<'_>],
        _rules: Rules,
    ) -> Result<Self, SchemaError> {
        Err(SchemaError("JSON Schema is not supported".to_owned()))
    }

    pub(crate) fn text(&self) -> String {
        match *self {}
    }

    pub(crate) fn normalized(&self) -> String {
        match *self {}
    }

    pub(crate) fn identity(&self) -> Vec<u8> {
        match *self {}
    }

    pub(crate) fn record_name(&self) -> Option<String> {
        match *self {}
    }

    pub(crate) fn refusals(
        &self,
        _writer: &Self,
        _direction: Direction,
        _policy: crate::Policy,
    ) -> Vec<Finding> {
        match *self {}
    }

    pub(crate) fn walk(
        &self,
        _payload: &[u8],
        _budget: &mut Budget,
        _visitor: &mut impl Visitor,
    ) -> Result<(), PayloadError> {
        match *self {}
    }

    pub(crate) fn encode(
        &self,
        _json: &str,
        _budget: &mut Budget,
        _out: &mut Vec<u8>,
    ) -> Result<(), PayloadError> {
        match *self {}
    }

    pub(crate) fn validate(
        &self,
        _payload: &[u8],
        _budget: &mut Budget,
    ) -> Result<(), PayloadError> {
        match *self {}
    }
}
