"""The scenarios, in the order in which they run. Each takes a `Run` and may return a line of figures.

The tiers are `quick` (in CI, on both releases), `full` (on both), `newest` (on the newest release) and `measured` (on the newest release
and an idle machine). Only `measured` has time bounds.
"""
import administration
import directories
import measurements
import membership
import moves
import replication
import transactions
import upgrade

SCENARIOS = {
    # These share one cluster.
    'admin-tools': ('quick', administration.admin_tools),
    'follower': ('quick', replication.follower),
    'leader': ('quick', replication.leader),
    'java-coordinator': ('quick', transactions.java_coordinator),
    'refusals': ('full', membership.refusals),
    'acks': ('full', replication.acks),
    'divergence': ('full', replication.divergence),
    'compacted': ('full', replication.compacted),
    'delete-records': ('full', replication.delete_records),
    'throttles': ('full', replication.throttles),
    'eligible-leaders': ('full', replication.eligible_leaders),
    # These start their own.
    'observer': ('full', membership.observer),
    'formats': ('full', upgrade.formats),
    'combined': ('full', upgrade.combined),
    'upgrade': ('full', upgrade.upgrade),
    'upgrade-static': ('full', upgrade.upgrade_static),
    'static-voters': ('full', membership.static_voters),
    'coordinators': ('full', transactions.coordinators),
    'owed-markers': ('full', transactions.owed_markers),
    'secured': ('full', administration.secured),
    'directories': ('full', directories.directories),
    'moves': ('full', moves.moves),
    'migration': ('full', moves.migration),
    'future-version': ('newest', membership.future_version),
    'failed-shutdown': ('newest', membership.failed_shutdown),
    'script': ('newest', administration.script),
    'timeouts': ('measured', measurements.timeouts),
    'failover': ('measured', measurements.failover),
    'failover-kafka': ('measured', measurements.failover_kafka),
    'wide': ('measured', measurements.wide),
    'throughput': ('measured', measurements.throughput),
}
