//! Delays an upgrade that would stop a second pod. A StatefulSet with the policy `Parallel` replaces its pods from the
//! highest down, and does not ask whether the lower ones are ready.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use fencepost_cli::prelude::*;
use serde_json::Value;

use super::api::Api;

/// Helm waits five minutes for a hook by default, and the reason must reach the operator before that.
const WAIT_MAX: Duration = Duration::from_secs(180);
const PAUSE: Duration = Duration::from_secs(2);

pub fn await_safe_start(session: &Session, api: &Api, name: &str) -> Result<(), Failure> {
    let began = Instant::now();
    let mut told = BTreeSet::new();
    loop {
        let pods = api.list(&format!("pods?labelSelector=app.kubernetes.io/part-of%3D{name}"))?;
        let gap =
            ["controller", "broker"].iter().find_map(|role| first_gap(&pods, &format!("{name}-{role}-")));
        let Some(pod) = gap else { return Ok(()) };
        if began.elapsed() > WAIT_MAX {
            return Err(Failure::usage(format!("{pod} is not ready, and a rollout would stop a second pod"))
                .hint("try again when it is ready; if only this upgrade can repair it, add --no-hooks"));
        }
        if told.insert(pod.clone()) {
            session.note(format!("Waiting for {pod} to be ready."));
        }
        std::thread::sleep(PAUSE);
    }
}

/// A pod that is missing or unready below a ready one. Unready pods at the top are no obstacle: the rollout takes them
/// first, and that is how a bad setting is corrected.
fn first_gap(pods: &[Value], prefix: &str) -> Option<String> {
    let ordinal = |pod: &Value| pod["metadata"]["name"].as_str()?.strip_prefix(prefix)?.parse().ok();
    let ready: BTreeSet<u32> = pods.iter().filter(|pod| is_ready(pod)).filter_map(ordinal).collect();
    (0..*ready.last()?).find(|ordinal| !ready.contains(ordinal)).map(|ordinal| format!("{prefix}{ordinal}"))
}

fn is_ready(pod: &Value) -> bool {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    pod["metadata"]["deletionTimestamp"].is_null()
        && conditions.any(|it| it["type"] == "Ready" && it["status"] == "True")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A first start, an outage of all pods and a rollout that is stuck at its first pod must not block an upgrade.
    #[test]
    fn only_an_unready_pod_below_a_ready_one_delays() {
        let gap = |states: &str| {
            let pod = |(ordinal, status): (usize, &str)| {
                let conditions = json!([{"type": "Ready", "status": status}]);
                json!({"metadata": {"name": format!("a-{ordinal}")}, "status": {"conditions": conditions}})
            };
            first_gap(&Vec::from_iter(states.split_whitespace().enumerate().map(pod)), "a-")
        };
        for states in ["", "True True True", "False False False", "True True False"] {
            assert_eq!(gap(states), None, "{states}");
        }
        assert_eq!(gap("True False True").unwrap(), "a-1");
        assert_eq!(gap("False True False").unwrap(), "a-0");
    }
}
