//! A bit of a sealed segment turns over, and the host remembers what that has cost.

use std::ops::Range;

use chronik_model::TopicId;
use chronik_model::batch::{HEADER_BYTES, batches};
use chronik_model::ids::base_url_decode_16;
use chronik_model::rng::Rng;
use chronik_sim_disk::SimDisk;

use super::{Damaged, Host};
use crate::history::{Happening, Place};
use crate::world::Stage;

/// Digits of the base offset with which the name of a segment begins.
const OFFSET_DIGITS: usize = 20;

/// One bit that has turned over.
#[derive(Debug)]
pub struct Rot {
    path: String,
    /// The file up to and with the damaged byte. A file that begins otherwise was written anew.
    damaged: Vec<u8>,
    /// What that byte was.
    sound: u8,
}

impl Host {
    /// The bits that have turned over on this disk. The broker may never notice.
    #[must_use]
    pub fn rotten(&self) -> &[Rot] {
        &self.rotten
    }

    /// False if there is no segment to damage.
    pub(super) fn rot(&mut self, stage: &mut Stage, rng: &mut Rng) -> bool {
        if self.damaged == Some(Damaged::Checkpoints) {
            return false;
        }
        let (before, sealed) = (self.disk.clone(), sealed_segments(&self.disk));
        let end_of = |path: &str| sealed.iter().find(|(it, _)| it == path).map(|it| it.1);
        let Some((path, position)) = self.disk.rot(rng, |path, _| end_of(path).is_some()) else {
            return false;
        };
        let position = usize::try_from(position).expect("the file is in memory");
        let end = end_of(&path).expect("only sealed segments rot");
        let offsets = unreadable(&self.written(&before, &path), position, end);
        let content = |disk| SimDisk::content(disk, &path).expect("the file is there");
        self.rotten.push(Rot {
            damaged: content(&self.disk)[..=position].to_vec(),
            sound: content(&before)[position],
            path: path.clone(),
        });
        self.damaged = Some(Damaged::Segments);
        stage.happened(Happening::Damaged(place_of(&path), offsets));
        true
    }

    /// A start replays the journal into the segment of the recovery point. A damaged header there hides those batches too,
    /// and what is appended to them.
    pub(super) fn tell_damage_in_active_segments(&self, stage: &mut Stage) {
        if self.rotten.is_empty() {
            return;
        }
        let sealed = sealed_segments(&self.disk);
        for rot in &self.rotten {
            let (written, turned) = undo(&self.rotten, &self.disk, &rot.path);
            let position = rot.damaged.len() - 1;
            if turned.contains(&position) && sealed.iter().all(|it| it.0 != rot.path) {
                let offsets = unreadable(&written, position, i64::MAX);
                stage.happened(Happening::Damaged(place_of(&rot.path), offsets));
            }
        }
    }

    /// What was written to a file of `disk`: its content without the bits that have turned over.
    pub(super) fn written(&self, disk: &SimDisk, path: &str) -> Vec<u8> {
        undo(&self.rotten, disk, path).0
    }
}

/// What was written to a file, and the positions at which it has other bytes now. A later rot may lie in front of an earlier
/// one, and so is undone first.
fn undo(rotten: &[Rot], disk: &SimDisk, path: &str) -> (Vec<u8>, Vec<usize>) {
    let mut content = disk.content(path).unwrap_or_default().to_vec();
    let mut turned = Vec::new();
    for rot in rotten.iter().rev().filter(|rot| rot.path == path) {
        if content.starts_with(&rot.damaged) {
            let position = rot.damaged.len() - 1;
            content[position] = rot.sound;
            turned.push(position);
        }
    }
    (content, turned)
}

/// The offsets that damage at `position` makes unreadable, in a segment that ends before the offset `end`. Only a batch's
/// header says where the next batch begins.
fn unreadable(segment: &[u8], position: usize, end: i64) -> Range<i64> {
    let (mut start, mut next) = (0, None);
    for batch in batches(segment).map_while(Result::ok) {
        let header = batch.header();
        if position < start + HEADER_BYTES {
            return header.base_offset().0..end;
        }
        start += header.size_bytes();
        if position < start {
            return header.base_offset().0..header.next_offset().0;
        }
        next = Some(header.next_offset().0);
    }
    // A batch that is still being written.
    next.unwrap_or(0)..end
}

/// Segments of topics that have a later one beside them, each with the offset at which the next begins.
fn sealed_segments(disk: &SimDisk) -> Vec<(String, i64)> {
    let mut paths = disk.paths();
    paths.retain(|path| path.starts_with("topics/") && path.ends_with(".log"));
    let segments: Vec<_> = paths.iter().map(|path| split(path)).collect();
    let sealed = paths.iter().zip(&segments).filter_map(|(path, own)| {
        let mut later = segments.iter().filter(|it| it.0 == own.0 && it.1 > own.1);
        Some((path.clone(), later.next()?.1))
    });
    sealed.collect()
}

/// The directory and the base offset of a segment.
fn split(path: &str) -> (&str, i64) {
    let (directory, name) = path.rsplit_once('/').expect("a segment has a directory");
    let base = name[..OFFSET_DIGITS].parse();
    (directory, base.expect("a segment is named by its offset"))
}

/// Whose segment a path names: `topics/<name>-<partition>.<log id>.<topic id>/<segment>`.
fn place_of(path: &str) -> Place {
    let parse = || {
        let (rest, topic) = split(path).0.rsplit_once('.')?;
        let (name, _log_id) = rest.rsplit_once('.')?;
        Some(Place {
            topic: TopicId(base_url_decode_16(topic)?),
            partition: name.rsplit_once('-')?.1.parse().ok()?,
        })
    };
    parse().unwrap_or_else(|| panic!("{path} names no partition"))
}

#[cfg(test)]
mod tests {
    use chronik_model::Offset;
    use chronik_model::batch::{BatchBuilder, BatchSpec};

    use super::{HEADER_BYTES, unreadable};

    #[test]
    fn damage_costs_its_batch_and_with_a_header_the_rest_of_the_segment() {
        let batch = |offset| {
            let mut builder = BatchBuilder::new(BatchSpec {
                base_offset: Offset(offset),
                ..BatchSpec::default()
            });
            builder.append(0, None, None, &[]).unwrap();
            builder.finish().unwrap()
        };
        let segment: Vec<u8> = (7..10).flat_map(batch).collect();
        let second = segment.len() / 3;
        assert_eq!(unreadable(&segment, second - 1, 10), 7..8);
        assert_eq!(unreadable(&segment, second, 10), 8..10);
        assert_eq!(unreadable(&segment, second + HEADER_BYTES, 10), 8..9);
    }
}
