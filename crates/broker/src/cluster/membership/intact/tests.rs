use super::Doubt::{Copied, Disabled, NoCleanFile, NoRecord, OtherDirectories, Outdated, PageCacheLost};
use super::Proof::{CleanShutdown, SamePageCache, Synced};
use super::*;

const PROCESS: Process = Process { epoch: BrokerEpoch(7), incarnation_id: Uuid::from_u128(1), restarts: 2 };
const RESUMES: bool = true;
const WAITS: bool = false;

struct Case {
    evidence: Evidence,
    registered: Registered,
}

type Change = fn(&mut Case);

impl Case {
    /// A broker with `page-cache` and two log directories was killed.
    fn killed() -> Self {
        let mut directory = FileIdentity::default();
        (directory.boot, directory.mount) = (Some("a".into()), Some("a".into()));
        let record =
            Record { process: PROCESS, syncs: false, has_stopped: false, directory: directory.clone() };
        let directories = vec![Some((record, directory)); 2];
        Self {
            evidence: Evidence { is_enabled: true, clean_epoch: None, expects_records: true, directories },
            registered: Registered {
                process: PROCESS,
                has_same_directories: true,
                has_same_listeners: true,
                is_in_controlled_shutdown: false,
                has_lost_replica: false,
            },
        }
    }

    fn second(&mut self) -> &mut (Record, FileIdentity) {
        self.evidence.directories[1].as_mut().unwrap()
    }
}

/// Each way to end a process and to treat its directories has its verdict.
#[test]
fn only_a_proof_makes_a_broker_intact() {
    let fsync: Change = |it| it.evidence.directories.iter_mut().flatten().for_each(|it| it.0.syncs = true);
    let clean: Change = |it| it.evidence.clean_epoch = Some(it.registered.process.epoch);
    let reboot: Change = |it| it.second().1.boot = Some("b".into());
    let remount: Change = |it| it.second().1.mount = Some("b".into());
    let unknown_boot: Change = |it| (it.second().0.directory.boot, it.second().1.boot) = (None, None);
    let unknown_mount: Change = |it| (it.second().0.directory.mount, it.second().1.mount) = (None, None);
    let copy: Change = |it| it.second().1.inode = "b".into();
    let overwrite: Change = |it| it.second().1.changed = "b".into();
    let delete_record: Change = |it| it.evidence.directories[1] = None;
    let never_recorded: Change =
        |it| (it.evidence.expects_records, it.evidence.directories) = (false, vec![None]);
    let kafka_ran: Change =
        |it| it.registered.process = Process { epoch: BrokerEpoch(9), restarts: 0, ..PROCESS };
    let older_snapshot: Change = |it| it.second().0.process.restarts = 1;
    let disable: Change = |it| it.evidence.is_enabled = false;
    let table: &[(&[Change], Result<(Proof, bool), Doubt>)] = &[
        (&[], Ok((SamePageCache, RESUMES))),
        (&[reboot], Err(PageCacheLost)),
        (&[remount], Err(PageCacheLost)),
        (&[unknown_boot], Err(PageCacheLost)),
        (&[unknown_mount], Err(PageCacheLost)),
        (&[fsync], Ok((SamePageCache, RESUMES))),
        (&[fsync, remount], Ok((Synced, RESUMES))),
        (&[fsync, reboot], Ok((Synced, WAITS))),
        (&[fsync, copy], Err(Copied)),
        (&[fsync, overwrite], Err(Copied)),
        (&[|it| it.second().1.is_touched = true], Err(Copied)),
        (&[|it| it.registered.has_lost_replica = true], Ok((SamePageCache, WAITS))),
        (&[fsync, delete_record], Err(NoRecord)),
        (&[fsync, kafka_ran], Err(Outdated)),
        (&[fsync, older_snapshot], Err(Outdated)),
        (&[fsync, disable], Err(Disabled)),
        (&[fsync, |it| it.registered.has_same_directories = false], Err(OtherDirectories)),
        (&[|it| it.registered.has_same_listeners = false], Ok((SamePageCache, WAITS))),
        (&[|it| it.registered.is_in_controlled_shutdown = true], Ok((SamePageCache, WAITS))),
        (&[fsync, |it| it.second().0.has_stopped = true], Err(NoCleanFile)),
        (&[never_recorded], Err(NoRecord)),
        (&[clean], Ok((CleanShutdown, RESUMES))),
        (&[clean, reboot], Ok((CleanShutdown, WAITS))),
        (&[clean, copy], Ok((CleanShutdown, WAITS))),
        (&[clean, disable], Ok((CleanShutdown, WAITS))),
        (&[clean, never_recorded], Err(Outdated)),
        (&[clean, never_recorded, |it| it.registered.process.restarts = 0], Ok((CleanShutdown, WAITS))),
        (&[clean, never_recorded, kafka_ran], Err(Outdated)),
        (&[clean, older_snapshot], Err(Outdated)),
        (&[clean, delete_record], Err(NoRecord)),
        (&[clean, |it| it.evidence.directories.fill(None)], Err(NoRecord)),
        (&[kafka_ran, clean], Ok((CleanShutdown, WAITS))),
    ];
    for (row, (changes, verdict)) in table.iter().enumerate() {
        let mut case = Case::killed();
        changes.iter().for_each(|change| change(&mut case));
        let expected = verdict.map(|(proof, resumes)| Intact {
            previous_epoch: case.registered.process.epoch,
            proof,
            successor: resumes.then_some(Process { restarts: 3, ..PROCESS }),
        });
        assert_eq!(judge(&case.evidence, case.registered), expected, "row {row}");
    }
}

/// What counts as a loss depends on how the process has ended.
#[test]
fn recovery_can_refute_each_proof() {
    let (expected, found, beyond) = (Expected::default(), Found::default(), Offset(1));
    let table = [
        (expected, found, [true, true, true]),
        (expected, Found { has_gaps: true, ..found }, [false, false, false]),
        (expected, Found { has_torn_tail: true, ..found }, [false, true, true]),
        (Expected { recovery_point: beyond, ..expected }, found, [false, false, false]),
        (Expected { noted_end: beyond, ..expected }, found, [true, false, true]),
        (Expected { high_watermark: beyond, ..expected }, found, [true, true, true]),
        (Expected { high_watermark: beyond, is_eligible: true, ..expected }, found, [true, true, false]),
        (Expected { lacks_journaled: true, ..expected }, found, [true, true, false]),
        (Expected { is_reported_lost: true, ..expected }, found, [true, false, false]),
    ];
    for (expected, found, verdicts) in table {
        let has_all = |proof| {
            Intact { previous_epoch: PROCESS.epoch, proof, successor: None }.has_all_of(expected, found)
        };
        assert_eq!([CleanShutdown, SamePageCache, Synced].map(has_all), verdicts, "{expected:?} {found:?}");
    }
}
