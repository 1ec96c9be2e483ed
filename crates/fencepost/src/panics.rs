//! What a panic prints.

use std::backtrace::Backtrace;

use fencepost_input::Priority;

/// Adds a backtrace unless `RUST_BACKTRACE` decides. A panic ends the process, and may never happen again with that variable set.
pub fn print_backtraces() {
    if std::env::var_os("RUST_BACKTRACE").is_some() {
        return;
    }
    std::panic::set_hook(Box::new(|panic| {
        let thread = std::thread::current();
        let name = thread.name().unwrap_or("<unnamed>");
        let report = format!("thread '{name}' {panic}\nstack backtrace:\n{}", Backtrace::force_capture());
        let prefix = Priority::Error.prefix();
        eprintln!("{prefix}{}", report.replace('\n', &format!("\n{prefix}")));
    }));
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    const IS_CHILD: &str = "FENCEPOST_TEST_PANICS";

    #[inline(never)]
    fn go_wrong() {
        panic!("on purpose");
    }

    /// The hook is the whole process's, so the panic happens in a copy of this one.
    #[test]
    fn a_panic_names_its_callers() {
        if std::env::var_os(IS_CHILD).is_some() {
            super::print_backtraces();
            return go_wrong();
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        child
            .args(["--nocapture", "a_panic_names_its_callers"])
            .env(IS_CHILD, "")
            .env_remove("RUST_BACKTRACE");
        let printed = String::from_utf8(child.output().unwrap().stderr).unwrap();
        assert!(printed.contains("on purpose") && printed.contains("go_wrong"), "{printed}");
    }
}
