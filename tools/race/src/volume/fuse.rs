//! One file in memory, whose reads and writes are answered when the budget says.
//!
//! It takes five requests of FUSE 7.31, so it needs no library. The structs are those of `linux/fuse.h`.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, read, writev};

use super::Limits;
use super::budget::{Budget, OPERATION_BYTES};
use super::memory::Memory;

const PAGE_BYTES: u32 = 4_096;
/// Requests that the kernel hands over before one is answered.
const QUEUE_DEPTH: u16 = 128;
/// Of `fuse_in_header`, and also of `fuse_write_in`.
const IN_BYTES: usize = 40;
/// Of `fuse_out_header`.
const OUT_BYTES: usize = 16;

const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const INIT: u32 = 26;
const INTERRUPT: u32 = 36;
/// `ASYNC_READ`, `BIG_WRITES`, `ASYNC_DIO` and `MAX_PAGES`: requests are large, and concurrent.
const FLAGS: u32 = 1 | 1 << 5 | 1 << 15 | 1 << 22;

#[derive(Default)]
struct Reply {
    due: Duration,
    request: u64,
    error: i32,
    body: Vec<u8>,
    /// The part of the file that follows the body.
    content: Range<usize>,
}

/// Mounts it on a file that is there. Returns the connection to the kernel, which has to be served.
pub(super) fn mount(at: &Path) -> io::Result<File> {
    let kernel = File::options().read(true).write(true).open("/dev/fuse");
    let kernel = kernel.map_err(|error| io::Error::other(format!("/dev/fuse: {error}")))?;
    let status = Command::new("mount")
        .args(["--internal-only", "-t", "fuse", "-o"])
        .args(["fd=0,rootmode=100000,user_id=0,group_id=0", "volume"])
        .arg(at)
        .stdin(kernel.try_clone()?)
        .status()?;
    let failed = || io::Error::other(format!("mount: {status}"));
    status.success().then_some(kernel).ok_or_else(failed)
}

/// Answers until the file is unmounted and closed.
pub(super) fn serve(kernel: &File, limits: Limits) -> Result<(), Errno> {
    let mut file = Memory::new(limits.volume_mib << 20);
    let mut budget = Budget::new(limits.volume_bytes_per_s);
    let mut request = vec![0; (OPERATION_BYTES + PAGE_BYTES) as usize];
    let (mut replies, started) = (VecDeque::<Reply>::new(), Instant::now());
    let mut step = || {
        while let Some(reply) = replies.pop_front_if(|it| it.due <= started.elapsed()) {
            send(kernel, &reply, &file)?;
        }
        let left = |it: &Reply| Timespec::try_from(it.due.saturating_sub(started.elapsed())).ok();
        let timeout = replies.front().and_then(left);
        if poll(&mut [PollFd::new(kernel, PollFlags::IN)], timeout.as_ref())? > 0 {
            let length = read(kernel, &mut request[..])?;
            let spend = |bytes| budget.spend(started.elapsed(), bytes);
            replies.extend(answer(&request[..length], &mut file, spend));
        }
        Ok(())
    };
    // The kernel may take a request back between the poll and the read.
    rustix::io::ioctl_fionbio(kernel, true)?;
    loop {
        match step() {
            Ok(()) | Err(Errno::INTR | Errno::AGAIN | Errno::NOENT) => {}
            Err(Errno::NODEV | Errno::CONNABORTED) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

fn answer(request: &[u8], file: &mut Memory, spend: impl FnOnce(u32) -> Duration) -> Option<Reply> {
    let (mut header, body) = request.split_at(IN_BYTES);
    let (_length, operation) = (header.get_u32_ne(), header.get_u32_ne());
    let mut reply = Reply {
        request: header.get_u64_ne(),
        ..Reply::default()
    };
    match operation {
        INIT => reply.body = init_out(),
        GETATTR => reply.body = attr_out(file.bytes()),
        OPEN => reply.body = vec![0; 16],
        READ | WRITE => {
            let (mut fields, content) = body.split_at(IN_BYTES);
            let (_handle, offset) = (fields.get_u64_ne(), fields.get_u64_ne());
            let bytes = fields.get_u32_ne();
            let start = usize::try_from(offset).expect("the device ends with the file");
            reply.due = spend(bytes);
            if operation == READ {
                reply.content = start..start + bytes as usize;
            } else {
                file.write(start, content);
                reply.body.put_u32_ne(bytes);
                reply.body.put_u32_ne(0);
            }
        }
        FORGET | INTERRUPT => return None,
        _ => reply.error = -libc::ENOSYS,
    }
    Some(reply)
}

fn send(kernel: &File, reply: &Reply, file: &Memory) -> Result<usize, Errno> {
    let mut header = Vec::with_capacity(OUT_BYTES);
    let length = OUT_BYTES + reply.body.len() + reply.content.len();
    header.put_u32_ne(length.try_into().expect("it is one operation"));
    header.put_i32_ne(reply.error);
    header.put_u64_ne(reply.request);
    let slices = [&header[..], &reply.body]
        .into_iter()
        .chain(file.read(reply.content.clone()));
    writev(kernel, &Vec::from_iter(slices.map(IoSlice::new)))
}

fn init_out() -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u32_ne(7); // major
    out.put_u32_ne(31); // minor
    out.put_u32_ne(0); // max_readahead
    out.put_u32_ne(FLAGS);
    out.put_u16_ne(QUEUE_DEPTH); // max_background
    out.put_u16_ne(QUEUE_DEPTH); // congestion_threshold
    out.put_u32_ne(OPERATION_BYTES); // max_write
    out.put_u32_ne(0); // time_gran
    out.put_u16_ne(256); // max_pages
    out.resize(64, 0);
    out
}

fn attr_out(bytes: usize) -> Vec<u8> {
    let mut out = vec![0; 104];
    (&mut out[..]).put_u64_ne(u32::MAX.into()); // attr_valid
    (&mut out[24..]).put_u64_ne(bytes as u64); // size
    (&mut out[76..]).put_u32_ne(libc::S_IFREG | 0o600); // mode
    (&mut out[80..]).put_u32_ne(1); // nlink
    out
}
