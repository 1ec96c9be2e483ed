//! Notices data in the default directories of other images, beside which this one would start empty.

use std::path::Path;

use fencepost_cli::Failure;

/// The image's volume.
pub(super) const DATA: &str = "/var/lib/kafka/data";
/// Where the images of Apache Kafka and Bitnami keep their data without `log.dirs`.
pub(super) const OTHER_DEFAULTS: [&str; 3] = [
    "/tmp/kraft-combined-logs", // The default of Kafka's image
    "/tmp/kafka-logs",          // Kafka's default
    "/bitnami/kafka/data",
];

/// A warning for each of `others` that is there and will not be used. Errors: one has data, and `own` has none.
pub(super) fn check(own: &Path, others: &[&Path]) -> Result<Vec<String>, Failure> {
    // A directory that cannot be entered is another user's, and may well have data.
    let has_data = |directory: &Path| directory.join("meta.properties").try_exists().unwrap_or(true);
    let mut warnings = Vec::new();
    for other in others {
        let fix = format!("set KAFKA_LOG_DIRS={} to use it", other.display());
        if has_data(other) && !has_data(own) {
            let message = format!("{} has the data of a Kafka image, and would be ignored", other.display());
            return Err(Failure::local(message)
                .hint(format!("{fix}, or KAFKA_LOG_DIRS={} to start empty", own.display())));
        }
        // Bitnami's volume is mounted above the directory.
        let mount = other.parent().filter(|_| other.ends_with("kafka/data")).unwrap_or(other);
        if mount.exists() {
            warnings.push(format!("the data goes to {}, not to {}; {fix}", own.display(), other.display()));
        }
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn data_of_another_image_is_not_ignored_in_silence() {
        let root = tempfile::tempdir().unwrap();
        let [own, other] = ["own", "kafka/data"].map(|name| root.path().join(name));
        let warnings = || check(&own, &[&other]).map(|warnings| warnings.len()).map_err(|it| it.to_string());
        assert_eq!(warnings(), Ok(0));
        fs::create_dir(root.path().join("kafka")).unwrap();
        assert_eq!(warnings(), Ok(1));
        let format = |directory: &Path| {
            fs::create_dir(directory)
                .and_then(|()| fs::write(directory.join("meta.properties"), ""))
                .unwrap();
        };
        format(&other);
        assert!(warnings().unwrap_err().contains("kafka/data has the data of a Kafka image"));
        format(&own);
        assert_eq!(warnings(), Ok(1));
    }
}
