//! CreateAcls and DeleteAcls (KIP-140, KIP-801), and the bytes of ACLs.
//!
//! The node that a client asks has checked the fields and the client's rights. An ACL has no id: it is its own identity.

use std::collections::BTreeSet;

use chronik_security::acl::{Acl, AclFields, AclFilter};

use crate::codec::{DecodeError, Reader, Writer};
use crate::controller::Outcome;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;
use crate::request::ControllerReply;

/// ACLs that one request creates or deletes at most, as in Kafka.
const MAX_CHANGED: usize = 10_000;
/// ACLs in one reply. Several filters may find the same one.
const MAX_LISTED: usize = 50_000;

/// A change of the ACLs. All of it happens, or nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AlterAcls {
    /// The reply has one list: those that were not there before.
    Create(Vec<Acl>),
    /// The reply has a list for each filter: those that it has found.
    Delete(Vec<AclFilter>),
}

pub(crate) fn alter(image: &MetadataImage, request: &AlterAcls) -> Outcome {
    let (lists, record): (Vec<Vec<Acl>>, fn(_) -> _) = match request {
        AlterAcls::Create(acls) => {
            let new: BTreeSet<&Acl> = acls.iter().filter(|it| !image.acls.contains(it)).collect();
            let new = new.into_iter().cloned().collect();
            (vec![new], MetadataRecord::AclCreated)
        }
        AlterAcls::Delete(filters) => {
            let mut room = MAX_LISTED + 1;
            let found = filters.iter().map(|filter| {
                let found: Vec<Acl> = image.acls.matching(filter).take(room).cloned().collect();
                room -= found.len();
                found
            });
            (found.collect(), MetadataRecord::AclDeleted)
        }
    };
    let changed: BTreeSet<&Acl> = lists.iter().flatten().collect();
    if changed.len() > MAX_CHANGED || lists.iter().map(Vec::len).sum::<usize>() > MAX_LISTED {
        return Outcome::unchanged(ControllerReply::TooLarge);
    }
    Outcome {
        records: changed.into_iter().cloned().map(record).collect(),
        reply: ControllerReply::Acls(lists),
    }
}

impl AlterAcls {
    pub(crate) fn encode(&self, out: &mut Writer) {
        out.bool(matches!(self, Self::Delete(_)));
        match self {
            Self::Create(acls) => out.list(acls, encode_acl),
            Self::Delete(filters) => out.list(filters, |filter, out| {
                let write = |text: &Option<String>, out: &mut Writer| {
                    out.optional_string(text.as_deref());
                };
                encode_fields(filter.fields(), write, out);
            }),
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        if !reader.bool("deletion")? {
            return reader.list(decode_acl).map(Self::Create);
        }
        let filters = reader.list(|it| {
            let fields = decode_fields(it, |it| it.optional_string("text of a filter"))?;
            AclFilter::new(fields).or(Err(DecodeError::Invalid("filter of ACLs")))
        });
        filters.map(Self::Delete)
    }
}

pub(crate) fn encode_acl(acl: &Acl, out: &mut Writer) {
    encode_fields(&acl.fields(), |text, out| out.string(text), out);
}

pub(crate) fn decode_acl(reader: &mut Reader<'_>) -> Result<Acl, DecodeError> {
    let fields = decode_fields(reader, Reader::string)?;
    Acl::new(fields).or(Err(DecodeError::Invalid("ACL")))
}

fn encode_fields<T>(fields: &AclFields<T>, text: impl Fn(&T, &mut Writer), out: &mut Writer) {
    out.u8(fields.resource.cast_unsigned());
    text(&fields.name, out);
    out.u8(fields.pattern.cast_unsigned());
    text(&fields.principal, out);
    text(&fields.host, out);
    out.u8(fields.operation.cast_unsigned());
    out.u8(fields.permission.cast_unsigned());
}

fn decode_fields<'a, T>(
    reader: &mut Reader<'a>,
    text: impl Fn(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<AclFields<T>, DecodeError> {
    Ok(AclFields {
        resource: reader.u8()?.cast_signed(),
        name: text(reader)?,
        pattern: reader.u8()?.cast_signed(),
        principal: text(reader)?,
        host: text(reader)?,
        operation: reader.u8()?.cast_signed(),
        permission: reader.u8()?.cast_signed(),
    })
}
