//! Keeps a statically linked glibc from loading the machine's name service modules.
//!
//! A module that `nsswitch.conf` names brings the machine's own C library into the process, which then crashes. Glibc's other
//! reasons to load code do not arise: we never set a locale, call `iconv` or ask for international domain names.

use std::ffi::{CStr, c_char, c_int};

/// Both sources are part of glibc since 2.34. The standard library asks for a user when `HOME` is not set.
const SOURCES: [(&CStr, &CStr); 4] =
    [(c"hosts", c"files dns"), (c"services", c"files"), (c"passwd", c"files"), (c"group", c"files")];

/// Overrides `nsswitch.conf`, and later changes to it, for this process.
#[allow(unsafe_code, reason = "the libc crate lacks this function of <nss.h>")]
pub fn use_built_in_sources() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    }
    for (database, sources) in SOURCES {
        // SAFETY: both strings end with a zero and are static, and no other thread is running yet.
        let result = unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
        assert_eq!(result, 0, "glibc rejected {sources:?} for {database:?}");
    }
}
