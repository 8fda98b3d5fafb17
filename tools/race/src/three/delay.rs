//! A network device that hands every packet back to the kernel a fixed time later.
#![expect(unsafe_code, reason = "a TUN device is made by an ioctl")]

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// `IFF_TUN | IFF_NO_PI`: bare IP packets.
const BARE_PACKETS: u16 = 0x1001;
const PACKET_BYTES: usize = 1 << 16;
const QUEUED_PACKETS: usize = 10_000;

/// The kernel's `struct ifreq`.
#[repr(C, align(8))]
struct Request {
    name: [u8; 16],
    flags: u16,
    rest: [u8; 22],
}

/// Makes the device, which is still down. Its threads end when it is deleted.
pub(super) fn start(name: &str, delay: Duration) -> Result<(), String> {
    let problem = |error: io::Error| format!("/dev/net/tun: {error}");
    let mut taken = open(name).map_err(problem)?;
    let mut given = taken.try_clone().map_err(problem)?;
    let (queue, waiting) = mpsc::sync_channel(QUEUED_PACKETS);
    thread::spawn(move || {
        let mut packet = vec![0; PACKET_BYTES];
        while let Ok(bytes) = taken.read(&mut packet) {
            // The other thread ends only after this one.
            drop(queue.send((Instant::now() + delay, packet[..bytes].to_vec())));
        }
    });
    thread::spawn(move || {
        for (due, packet) in waiting {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            // What the kernel does not take is lost, as packets may be.
            drop(given.write(&packet));
        }
    });
    Ok(())
}

fn open(name: &str) -> io::Result<File> {
    let device = File::options()
        .read(true)
        .write(true)
        .open("/dev/net/tun")?;
    let mut request = Request {
        name: [0; 16],
        flags: BARE_PACKETS,
        rest: [0; 22],
    };
    request.name[..name.len()].copy_from_slice(name.as_bytes());
    // SAFETY: the file is open, and the request has the size and layout of what the call reads and writes.
    if unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, &raw mut request) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(device)
}
