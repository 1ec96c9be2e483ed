//! Where things are: the root of the repository, the build directory, the files that are ours.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{env, fs};

use anyhow::{Context, Result, ensure};

/// Directories with generated content.
const NOT_OURS: [&str; 6] = ["target", ".git", "node_modules", "fencepost-data", "__pycache__", ".venv"];

/// The directory that holds the workspace.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lies in the workspace")
}

/// The build directory: `CARGO_TARGET_DIR`, or `target` in the workspace.
pub fn target_dir() -> PathBuf {
    match env::var_os("CARGO_TARGET_DIR") {
        Some(path) => root().join(path),
        None => root().join("target"),
    }
}

/// An empty directory of that name below the build directory.
pub fn scratch(name: &str) -> Result<PathBuf> {
    let path = target_dir().join("xtask").join(name);
    if path.exists() {
        fs::remove_dir_all(&path).with_context(|| format!("clearing {}", path.display()))?;
    }
    fs::create_dir_all(&path).with_context(|| format!("making {}", path.display()))?;
    Ok(path)
}

/// Waits for the lock with this name and holds it until the file is dropped. Concurrent tasks take it around shared installations.
pub fn lock(name: &str) -> Result<fs::File> {
    let directory = target_dir().join("xtask");
    fs::create_dir_all(&directory)?;
    let file = fs::File::create(directory.join(format!("{name}.lock")))?;
    file.lock().with_context(|| format!("locking {name}"))?;
    Ok(file)
}

static IS_QUICK: AtomicBool = AtomicBool::new(false);

/// Makes all later builds of this process favor build time: they share the build of the tests, without debug information.
pub fn build_quickly() {
    IS_QUICK.store(true, Ordering::Relaxed);
}

/// Whether [`build_quickly`] was called.
pub fn is_quick() -> bool {
    IS_QUICK.load(Ordering::Relaxed)
}

/// The cargo that runs this task.
pub fn cargo() -> Command {
    building(Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into())))
}

/// Gives a program that calls cargo the environment of all other builds, so that it shares their results.
pub fn building(mut command: Command) -> Command {
    command.current_dir(root());
    // These describe xtask itself. Ring's build script watches them, and would be rebuilt after each plain `cargo` command.
    for (name, _) in env::vars_os() {
        if name
            .to_str()
            .is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_"))
        {
            command.env_remove(name);
        }
    }
    if is_quick() {
        command.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_INCREMENTAL", "0");
        command.env("RUSTC_WORKSPACE_WRAPPER", root().join("xtask/rustc-for-ci.sh"));
    }
    command
}

/// The JSON of `cargo metadata` for the members alone.
pub fn metadata() -> Result<String> {
    let out = cargo().args(["metadata", "--format-version", "1", "--no-deps"]).output()?;
    ensure!(out.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&out.stderr));
    Ok(String::from_utf8(out.stdout)?)
}

/// One file of the repository.
pub struct SourceFile {
    /// Path below the root, with `/` between its parts.
    pub path: String,
    /// Its content; none where it is not UTF-8.
    pub text: Option<String>,
}

/// The path that a link in `document` refers to. `None` if it leaves the repository.
pub fn join(document: &str, relative: &str) -> Option<String> {
    let mut parts: Vec<&str> = document.split('/').collect();
    if !relative.is_empty() {
        parts.pop();
    }
    for part in relative.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part == ".." {
            parts.pop()?;
        } else {
            parts.push(part);
        }
    }
    Some(parts.join("/"))
}

/// Every file below the root that is not made by a tool, in order of its path.
pub fn files() -> Result<Vec<SourceFile>> {
    let mut found = Vec::new();
    walk(root(), "", &mut found)?;
    found.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}

fn walk(directory: &Path, prefix: &str, found: &mut Vec<SourceFile>) -> Result<()> {
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = format!("{prefix}{name}");
        let kind = entry.file_type()?;
        if kind.is_dir() {
            if !NOT_OURS.contains(&name.as_str()) {
                walk(&entry.path(), &format!("{path}/"), found)?;
            }
        } else if kind.is_file() && name != ".git" {
            let content = fs::read(entry.path()).with_context(|| path.clone())?;
            found.push(SourceFile { path, text: String::from_utf8(content).ok() });
        }
    }
    Ok(())
}
