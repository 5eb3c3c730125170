//! The crate always uses mainline's default client, so the DHT's bootstrap hosts cannot be configured. Therefore this
//! program replaces the system's resolver: the default hosts resolve to a loopback address, all others do not exist.

use std::{
    ffi::{CStr, CString, c_char, c_int},
    sync::OnceLock,
};

use anyhow::{Result, anyhow};
use mainline::DEFAULT_BOOTSTRAP_NODES;

static TARGET: OnceLock<CString> = OnceLock::new();

type GetAddrInfo = unsafe extern "C" fn(
    *const c_char,
    *const c_char,
    *const libc::addrinfo,
    *mut *mut libc::addrinfo,
) -> c_int;

/// Let the public bootstrap hosts resolve to `ip` from now on.
pub fn redirect(ip: &str) -> Result<()> {
    TARGET
        .set(CString::new(ip)?)
        .map_err(|_| anyhow!("redirected already"))
}

/// The function with which std resolves names: the linker prefers a program's own symbol to the C library's.
///
/// # Safety
/// The same as for the C library's function, to which the call is passed on.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getaddrinfo(
    node: *const c_char,
    service: *const c_char,
    hints: *const libc::addrinfo,
    result: *mut *mut libc::addrinfo,
) -> c_int {
    let is_ours = !node.is_null()
        && DEFAULT_BOOTSTRAP_NODES.iter().any(|known| {
            let host = known.split(':').next().unwrap_or_default();
            unsafe { CStr::from_ptr(node) }.to_bytes() == host.as_bytes()
        });
    let Some(target) = TARGET.get().filter(|_| is_ours) else {
        return libc::EAI_NONAME;
    };
    let real = unsafe { libc::dlsym(libc::RTLD_NEXT, c"getaddrinfo".as_ptr()) };
    if real.is_null() {
        return libc::EAI_FAIL;
    }
    let real: GetAddrInfo = unsafe { std::mem::transmute(real) };
    unsafe { real(target.as_ptr(), service, hints, result) }
}
