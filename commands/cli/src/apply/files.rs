//! Reads the files and the passwords.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use chronik_client::{ClientError, ClientResult};

use super::mistakes::Mistakes;
use super::wanted::{PasswordSource, WantedUser};
use super::yaml::{self, Location, Node};
use crate::terminal::password_in;
use crate::text;

const MAX_FILE_BYTES: u64 = 32 << 20;

/// The documents of these files, and of the YAML and JSON files below these directories. One that can not be read or parsed is
/// a mistake.
pub(super) fn documents(paths: &[PathBuf], mistakes: &mut Mistakes) -> Vec<Node> {
    let mut all = Vec::new();
    for path in paths {
        let read = match path.is_dir() {
            true => children(path)
                .map(|it| documents(&it, mistakes))
                .map_err(|why| unreadable(path, &why)),
            false => documents_of(path),
        };
        all.extend(mistakes.note(read).unwrap_or_default());
    }
    all
}

/// The password of a user. `directory` is that of `--passwords`.
///
/// # Errors
/// [`ClientError::Usage`] with the user's line, if there is none.
pub(super) fn password(
    name: &str,
    user: &WantedUser,
    directory: Option<&Path>,
) -> ClientResult<String> {
    let of_file = |path: &Path| {
        let read = File::open(path)
            .and_then(text::unmarked)
            .and_then(password_in);
        read.map_err(|why| format!("{}: {why}", path.display()))
    };
    let read = match (&user.password, directory) {
        (PasswordSource::Variable(variable), _) => {
            let value =
                std::env::var(variable).map_err(|_unset| format!("set the variable {variable}"));
            value.map(|it| it.trim_end_matches(['\r', '\n']).to_owned())
        }
        (PasswordSource::File(path), _) => of_file(path),
        (PasswordSource::Secret(path), Some(directory)) if directory.join(path).is_file() => {
            of_file(&directory.join(path))
        }
        (_, Some(directory)) => of_file(&directory.join(name)),
        (_, None) => Err(format!(
            "put it into the file DIR/{name}, and add --passwords DIR"
        )),
    };
    let read = read.and_then(|it| {
        if it.is_empty() {
            Err("the given one is empty".to_owned())
        } else {
            Ok(it)
        }
    });
    read.map_err(|why| {
        user.at
            .error(format_args!("user {name} needs a password: {why}"))
    })
}

fn documents_of(path: &Path) -> ClientResult<Vec<Node>> {
    let file = path.display().to_string();
    let bytes = match file.as_str() {
        "-" => bytes_of(io::stdin()),
        _ => File::open(path).and_then(bytes_of),
    };
    let bytes = bytes.map_err(|why| unreadable(path, &why))?;
    let text = text::checked(&bytes).map_err(|(line, why)| {
        let file = file.as_str().into();
        Location { file, line }.error(why)
    })?;
    yaml::parse(&file, text)
}

fn unreadable(path: &Path, why: &io::Error) -> ClientError {
    ClientError::Usage(format!("cannot read {}: {why}", path.display()))
}

/// Hidden entries are left out: git, editors and Kubernetes keep copies there.
fn children(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();
        let is_listing = [".yaml", ".yml", ".json"]
            .iter()
            .any(|it| name.ends_with(it))
            && !name.starts_with("kustomization.");
        if path.is_dir() && directory.canonicalize()?.starts_with(path.canonicalize()?) {
            return Err(io::Error::other(format!(
                "the link {name} leads back to it"
            )));
        }
        if !name.starts_with('.') && (is_listing || path.is_dir()) {
            found.push(path);
        }
    }
    found.sort_unstable();
    Ok(found)
}

fn bytes_of(input: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if text::unmarked(input)?
        .take(MAX_FILE_BYTES + 1)
        .read_to_end(&mut bytes)? as u64
        > MAX_FILE_BYTES
    {
        return Err(io::Error::other(format!(
            "it has more than {} MiB: divide it",
            MAX_FILE_BYTES >> 20
        )));
    }
    Ok(bytes)
}
