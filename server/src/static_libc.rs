//! What glibc needs when it is linked into the program. Only this crate is compiled with `crt-static` then: see
//! `deploy/packages/program.py`.

#![expect(unsafe_code, reason = "no library wraps these functions")]

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};

/// Makes a static program resolve names by `/etc/hosts` and DNS only, which are built into glibc since 2.34.
///
/// For any other service in `/etc/nsswitch.conf` it would load a module of the machine, and with it a second libc of
/// another version. Call it before a thread starts.
pub(crate) fn load_no_modules() {
    if cfg!(target_feature = "crt-static") {
        // SAFETY: both strings end with a zero and live for ever, and no other thread looks up a name yet.
        let status = unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
        assert_eq!(status, 0, "glibc knows the database and both services");
    }
}

/// Takes the place of glibc's `dlsym`, which finds nothing in a static program. The crate `getrandom` would then open
/// `/dev/random`, and fail in a root without devices or when no file descriptor is left.
///
/// # Safety
/// `name` ends with a zero.
#[cfg_attr(target_feature = "crt-static", unsafe(no_mangle))]
#[cfg_attr(
    not(target_feature = "crt-static"),
    expect(dead_code, reason = "the linters see it in this way")
)]
unsafe extern "C" fn dlsym(_library: *mut c_void, name: *const c_char) -> *const c_void {
    // SAFETY: the caller promises it.
    if unsafe { CStr::from_ptr(name) } == c"getrandom" {
        getrandom as *const c_void
    } else {
        std::ptr::null()
    }
}

unsafe extern "C" {
    fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize;
}
