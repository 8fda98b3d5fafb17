//! The commands' side of the API Mirror: reads a mirror's document, and changes it by compare-and-set.

use chronik_client::{Client, ClientError, ClientResult, Retry, Target};
use chronik_mirror::document::Document;
use chronik_model::ErrorCode;
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::mirror::{
    DescribedMirror, DocumentChange, Field, MirrorChange, MirrorRequest, MirrorResponse,
};

use crate::args::GlobalArgs;
use crate::error::CommandError::{self, Failed, Usage};

/// The cluster that has the mirrors.
#[derive(Debug)]
pub(super) struct Admin {
    pub(super) client: Client,
}

impl Admin {
    pub(super) fn new(globals: &GlobalArgs) -> Result<Self, CommandError> {
        let login = globals.login.load().map_err(|it| Usage(it.to_string()))?;
        let client = Client::for_brokers(globals.brokers.clone(), globals.request_timeout());
        Ok(Self {
            client: client.with_login(login),
        })
    }

    /// Sends a request once. A refusal of the whole request is an error that says "cannot `what`".
    pub(super) fn ask(
        &mut self,
        target: Target,
        request: &MirrorRequest,
        what: &str,
    ) -> ClientResult<MirrorResponse> {
        let body = OwnRequest::<{ ApiKey::Mirror.code() }>(request.encode());
        let answer = match self.client.call(target, &body) {
            Err(ClientError::Unsupported { address, .. }) => Err(ClientError::Usage(format!(
                "{address} has no mirrors: give --brokers the cluster of Chronik that you copy to, and upgrade it if it is old"
            ))),
            answer => answer,
        }?;
        let answer =
            MirrorResponse::decode(&answer.0).map_err(|it| ClientError::cannot(what, it))?;
        match &answer.error {
            Some(it) => {
                let message = Some(it.message.as_str()).filter(|it| !it.is_empty());
                Err(ClientError::refused(what, it.code.code(), message))
            }
            None => Ok(answer),
        }
    }

    /// All mirrors, and all topics that have or had one.
    pub(super) fn describe(&mut self) -> ClientResult<MirrorResponse> {
        let request = MirrorRequest::Describe(Vec::new());
        Retry::within(self.client.timeout()).run(may_pass, |_| {
            self.ask(Target::Any, &request, "describe the mirrors")
        })
    }

    /// The version and the document of a mirror. The broker may be a moment behind, so a missing one is waited for.
    pub(super) fn read(&mut self, name: &str) -> Result<(i64, Document), CommandError> {
        let mut retry = Retry::within(std::time::Duration::from_millis(500));
        loop {
            let mirrors = self.describe()?.mirrors;
            match mirrors.iter().find(|it| it.name == name) {
                Some(mirror) => return Ok((mirror.version, document_of(mirror)?)),
                None if retry.again() => {}
                None => return Err(no_such_mirror(name, &mirrors)),
            }
        }
    }

    /// Changes a mirror that has this version; 0 if it must not exist. Returns false if it has another.
    pub(super) fn commit(
        &mut self,
        name: &str,
        version: i64,
        document: DocumentChange,
        what: &str,
    ) -> ClientResult<bool> {
        let request = MirrorRequest::Change(MirrorChange {
            mirror: name.to_owned(),
            expected_version: Some(version),
            document,
            topics: Vec::new(),
        });
        let asked = Retry::within(self.client.timeout())
            .run(may_pass, |_| self.ask(Target::Any, &request, what));
        match asked {
            Err(error) if error.code() == Some(ErrorCode::InvalidUpdateVersion) => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    /// Stores what `edit` makes of the newest document, and returns what it returns. After a conflict it runs again.
    pub(super) fn change<T>(
        &mut self,
        name: &str,
        mut edit: impl FnMut(&mut Document) -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let mut result = None;
        self.replace(name, |mut document| {
            result = Some(edit(&mut document)?);
            Ok(DocumentChange::Put(document.encode().into()))
        })?;
        Ok(result.expect("a change has run the edit"))
    }

    /// The same for any change of the document.
    pub(super) fn replace(
        &mut self,
        name: &str,
        mut decide: impl FnMut(Document) -> Result<DocumentChange, CommandError>,
    ) -> Result<(), CommandError> {
        let mut retry = Retry::within(self.client.timeout());
        loop {
            let (version, document) = self.read(name)?;
            if self.commit(
                name,
                version,
                decide(document)?,
                &format!("change mirror {name}"),
            )? {
                return Ok(());
            }
            if !retry.again() {
                return Err(Failed(format!(
                    "mirror {name} changes too often: try again"
                )));
            }
        }
    }
}

pub(super) fn document_of(mirror: &DescribedMirror) -> Result<Document, CommandError> {
    Document::decode(&mirror.document).map_err(|error| {
        Failed(format!(
            "mirror {} can not be read: {error}. Use a command as new as the cluster",
            mirror.name
        ))
    })
}

/// A broker may die before it answers. A change that it had made is then refused for its version.
fn may_pass(error: &ClientError) -> bool {
    let is_lost = matches!(
        error,
        ClientError::Lost { .. } | ClientError::Connect { .. }
    );
    is_lost || error.is_retriable()
}

fn no_such_mirror(name: &str, mirrors: &[DescribedMirror]) -> CommandError {
    let names: Vec<_> = mirrors.iter().map(|it| it.name.as_str()).collect();
    Usage(match names.is_empty() {
        true => format!(
            "there is no mirror {name}. Create it with: mirror create {name} --from HOST:PORT"
        ),
        false => format!("there is no mirror {name}. There are: {}", names.join(", ")),
    })
}
