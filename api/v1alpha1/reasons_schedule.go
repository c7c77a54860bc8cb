package v1alpha1

// # Schedule state
//
// These are reasons of the Ready and Stalled conditions of a MetaStoreBackupSchedule.
const (
	// ReasonScheduled means that the schedule is active. The message warns of overdue backups and of problems
	// with the change archive.
	ReasonScheduled = "Scheduled"
	// ReasonScheduleSuspended means that spec.suspend is set. On ChangesCurrent, the archiver is stopped on
	// purpose, and no alert fires.
	ReasonScheduleSuspended = "Suspended"
	// ReasonScheduleInvalid means that spec.schedule or spec.timeZone is invalid, so no backups are created.
	// Correct it.
	ReasonScheduleInvalid = "ScheduleInvalid"
)

// # BackupCurrent
//
// These are reasons of the BackupCurrent condition of a MetaStoreBackupSchedule and a MetaStoreCluster. On a
// cluster, it has the reason [ReasonScheduleInvalid] if one of its schedules is invalid.
const (
	// ReasonBackupCurrent means that the latest backup that was due is complete.
	ReasonBackupCurrent = "Current"
	// ReasonClusterChanged means that backups are current, but retention also keeps the last backup from
	// before the cluster was recreated or restored. Delete that backup when you do not need it.
	ReasonClusterChanged = "ClusterChanged"
	// ReasonScheduledBackupMissing means that the latest backup that was due has not completed. Check the
	// schedule's backups.
	ReasonScheduledBackupMissing = "BackupMissing"
	// ReasonScheduledBackupFailed means that the latest backup that was due has failed. Check its Failed
	// condition.
	ReasonScheduledBackupFailed = "BackupFailed"
)

// # ChangesCurrent
//
// These are reasons of the ChangesCurrent condition of a MetaStoreBackupSchedule. It can also have the reason
// [ReasonScheduleSuspended], and those that it shares with backups, such as [ReasonSecretMissing] or
// [ReasonCommandDestinationFull].
const (
	// ReasonArchiverCurrent means that a point from the last 30 seconds can be restored.
	ReasonArchiverCurrent = "Current"
	// ReasonArchiverStarting means that the archiver is starting.
	ReasonArchiverStarting = "Starting"
	// ReasonArchiverWritingBaseSnapshot means that the archiver is writing the base snapshot that new
	// recovery points build on.
	ReasonArchiverWritingBaseSnapshot = "Copying"
	// ReasonArchiverStopping means that the archiver is stopping, because spec.changes was removed.
	ReasonArchiverStopping = "Stopping"
	// ReasonArchiverHibernated means that the archiver is stopped on purpose while the cluster is hibernated.
	// No alert fires.
	ReasonArchiverHibernated = "Hibernated"
	// ReasonArchiverRestoring means that the archiver is stopped on purpose while a restore needs its PVC. No
	// alert fires.
	ReasonArchiverRestoring = "Restoring"
	// ReasonArchiverBehind means that the archiver is running, but does not keep up.
	ReasonArchiverBehind = "Behind"
	// ReasonArchiverNoResponse means that the operator cannot reach port 2381 of the archiver. If the
	// namespace has NetworkPolicies, allow that port for pods with the label `app.kubernetes.io/component:
	// archiver`. Changes may still be archived, but the operator cannot detect a gap.
	ReasonArchiverNoResponse = "NoAnswer"
	// ReasonArchiverContested means that something else keeps changing the archiver's Deployment. Find and
	// stop it.
	ReasonArchiverContested = "Contested"
	// ReasonArchiverNameConflict means that a Deployment with the archiver's name has another owner. Delete
	// it, or rename the schedule.
	ReasonArchiverNameConflict = "NameTaken"
	// ReasonArchiverTerminating means that a finalizer holds the deleted Deployment, whose pod still runs
	// with its previous settings. Remove the finalizer.
	ReasonArchiverTerminating = "Terminating"
	// ReasonArchiverRolloutPaused means that the Deployment was paused with an outdated pod. The operator
	// recreates it.
	ReasonArchiverRolloutPaused = "RolloutPaused"
	// ReasonArchiverPVCExclusive means that the destination PVC is ReadWriteOncePod, so backups and restores
	// cannot share it with the archiver. Use another PVC.
	ReasonArchiverPVCExclusive = "ClaimExclusive"
)
