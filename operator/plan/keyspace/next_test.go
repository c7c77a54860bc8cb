package keyspace

import (
	"fmt"
	"strings"
	"testing"

	"metastore.io/metastore/operator/member"
)

func TestNext(t *testing.T) {
	there := func(change ...func(*member.Keyspace)) *member.Keyspace {
		k := &member.Keyspace{QuotaBytes: 5, Revision: 1, AuthRevision: 2}
		for _, fn := range change {
			fn(k)
		}
		return k
	}
	asleep := &WaitReason{Reason: "Asleep", Message: "it sleeps"}
	for _, c := range []struct {
		name string
		w    State
		want string
	}{
		{"new", State{SecretNeedsWrite: true}, "WriteSecret SecretDiffers"},
		{"with a Secret", State{}, "CreateKeyspace KeyspaceMissing"},
		{"lost with its cluster", State{PreviouslyCreated: true}, "CreateKeyspace KeyspaceMissing, warning"},
		{"on a standby", State{PreviouslyCreated: true, ClusterIsStandby: true}, "- AwaitingSource"},
		{
			"a replica that needs more quota",
			State{
				ObservedKeyspace: there(func(k *member.Keyspace) { k.IsImporting = true }), PendingLimitsUpdate: &member.KeyspaceSettings{},
			}, "LimitKeyspace LimitsDiffer",
		},
		{"there", State{ObservedKeyspace: there()}, "- Serving, ready"},
		{
			"changed", State{ObservedKeyspace: there(), DesiredSettings: member.KeyspaceSettings{MaxWatchers: 1}},
			"ChangeKeyspace SettingsDiffer",
		},
		{
			"another authority", State{ObservedKeyspace: there(), DesiredSettings: member.KeyspaceSettings{ClientCA: []byte("a")}},
			"ChangeKeyspace SettingsDiffer",
		},
		{
			"an import",
			State{
				ObservedKeyspace: there(func(k *member.Keyspace) { k.IsImporting = true }),
				DesiredSettings:  member.KeyspaceSettings{MaxWatchers: 1},
			}, "- Importing",
		},
		{
			"corrupt and full",
			State{
				ObservedKeyspace: there(func(k *member.Keyspace) { k.HasNoSpaceAlarm, k.HasCorruptAlarm, k.QuotaBytes = true, true, 100 }),
			}, "- Corrupt, stalled",
		},
		{"full", State{ObservedKeyspace: there(func(k *member.Keyspace) { k.HasNoSpaceAlarm = true })}, "- Full, stalled"},
		{
			"nearly full again",
			State{ObservedKeyspace: there(func(k *member.Keyspace) { k.HasNoSpaceAlarm, k.QuotaBytes, k.SizeBytes = true, 100, 90 })},
			"- Full, stalled",
		},
		{
			"full until data were deleted",
			State{ObservedKeyspace: there(func(k *member.Keyspace) { k.HasNoSpaceAlarm, k.QuotaBytes, k.SizeBytes = true, 100, 89 })},
			"DisarmKeyspace RoomAgain",
		},
		{
			"full, and the quota is raised",
			State{
				ObservedKeyspace: there(func(k *member.Keyspace) { k.HasNoSpaceAlarm = true }),
				DesiredSettings:  member.KeyspaceSettings{QuotaBytes: 9},
			}, "ChangeKeyspace SettingsDiffer",
		},
		{"somebody else's Secret", State{SecretNameConflict: true, SecretNeedsWrite: true}, "- SecretTaken, stalled"},
		{
			"other limits, and the Secret is taken",
			State{ObservedKeyspace: there(), PendingLimitsUpdate: &member.KeyspaceSettings{}, SecretNameConflict: true},
			"LimitKeyspace LimitsDiffer",
		},
		{
			"other limits, and the Secret may be immutable",
			State{ObservedKeyspace: there(), PendingLimitsUpdate: &member.KeyspaceSettings{}, SecretNeedsWrite: true},
			"LimitKeyspace LimitsDiffer",
		},
		{
			"other limits, and the Secret is left over",
			State{
				ObservedKeyspace: there(), PendingLimitsUpdate: &member.KeyspaceSettings{},
				ClusterRejectionReason: &WaitReason{Reason: "SecretLeftOver"},
			}, "LimitKeyspace LimitsDiffer",
		},
		{
			"a restored Secret with a replaced CA",
			State{ObservedKeyspace: there(), SecretNameConflict: true, SecretCAUntrusted: true}, "- SecretTaken, stalled",
		},
		{
			"a leftover Secret with the finalizer",
			State{OrphanedSecretHasFinalizer: true, ClusterRejectionReason: &WaitReason{Reason: "SecretLeftOver"}},
			"ReleaseSecret SecretLeftOver",
		},
		{"members do not answer", State{ClusterUnreachableReason: asleep}, "- Asleep"},
		{
			"not admitted",
			State{ClusterUnreachableReason: asleep, ClusterRejectionReason: &WaitReason{Reason: "NotAdmitted", NeedsUserAction: true}},
			"- NotAdmitted, stalled",
		},
		{"without a name at first", State{SecretNeedsWrite: true, DNSNotReadyReason: asleep}, "- Asleep"},
		{
			"without a name later",
			State{
				PreviouslyCreated: true, DNSNotReadyReason: asleep, ObservedKeyspace: there(),
				DesiredSettings: member.KeyspaceSettings{MaxWatchers: 1},
			}, "ChangeKeyspace SettingsDiffer",
		},
		{
			"without a name, and nothing else to do",
			State{PreviouslyCreated: true, DNSNotReadyReason: asleep, ObservedKeyspace: there()}, "- Asleep",
		},

		{"waiting for its restore", State{RestorePendingReason: asleep, SecretNeedsWrite: true}, "WriteSecret SecretDiffers"},
		{
			"waiting for its restore, and there",
			State{RestorePendingReason: asleep, PreviouslyCreated: true, ObservedKeyspace: there()}, "- Asleep",
		},
		{
			"waiting for a restore, with its data",
			State{
				RestorePendingReason: asleep, PreviouslyCreated: true, BootstrapRestoreRunning: true,
				ObservedKeyspace: there(func(k *member.Keyspace) { k.KeyCount = 1 }),
			}, "- Asleep",
		},
		{
			"waiting for a restore, with other data",
			State{
				RestorePendingReason: asleep, PreviouslyCreated: true, ObservedKeyspace: there(func(k *member.Keyspace) { k.KeyCount = 1 }),
			}, "BeginKeyspace DataFound, warning",
		},
		{
			"waiting for a restore, and maybe with other data",
			State{
				RestorePendingReason: asleep, PreviouslyCreated: true, ObservedKeyspace: there(func(k *member.Keyspace) { k.Revision = 0 }),
			}, "- ContentsUnknown",
		},
		{
			"waiting for a restore, and maybe with data",
			State{
				RestorePendingReason: asleep, SecretNeedsWrite: true, ObservedKeyspace: there(func(k *member.Keyspace) { k.Revision = 0 }),
			}, "- ContentsUnknown",
		},
		{
			"waiting for a restore, with data of an earlier object",
			State{
				RestorePendingReason: asleep, SecretNeedsWrite: true, ObservedKeyspace: there(func(k *member.Keyspace) { k.KeyCount = 1 }),
			}, "BeginKeyspace DataFound, warning",
		},

		{"data that go with it", State{DeleteDataOnDeletion: true, ClusterUnreachableReason: asleep}, "AddFinalizer DataOwned"},
		{"data of others", State{DeleteDataOnDeletion: true, NeverServedByCluster: true, ClusterRejectionReason: asleep}, "- Asleep"},
		{
			"data of its own, and not admitted any more",
			State{DeleteDataOnDeletion: true, PreviouslyCreated: true, ClusterRejectionReason: asleep}, "AddFinalizer DataOwned",
		},
		{"data that stay after all", State{HasFinalizer: true, ClusterUnreachableReason: asleep}, "DropFinalizer DataKept"},

		{"deleted, Retain", State{Deleting: true, ObservedKeyspace: there()}, "- Deleting"},
		{
			"deleted, Retain at the last moment",
			State{Deleting: true, HasFinalizer: true, ClusterUnreachableReason: asleep, ObservedKeyspace: there()},
			"DropFinalizer DataKept",
		},
		{
			"deleted, Delete", State{Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, ObservedKeyspace: there()},
			"DeleteKeyspace Deleting",
		},
		{
			"deleted, BackupThenDelete",
			State{
				Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, ObservedKeyspace: there(), FinalBackup: &FinalBackup{},
			}, "BackUpKeyspace LastBackup",
		},
		{
			"deleted during its last backup",
			State{
				Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, ObservedKeyspace: there(),
				FinalBackup: &FinalBackup{State: BackupRunning},
			}, "- LastBackup",
		},
		{
			"deleted after a failed backup",
			State{
				Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, ObservedKeyspace: there(),
				FinalBackup: &FinalBackup{State: BackupFailed},
			}, "- LastBackupFailed, stalled",
		},
		{
			"deleted after a backup that lacks something",
			State{
				Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, ObservedKeyspace: there(),
				FinalBackup: &FinalBackup{State: BackupComplete, KeyspaceChangedSinceBackup: true},
			}, "- LastBackupFailed, stalled",
		},
		{
			"deleted after its last backup",
			State{
				Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, ObservedKeyspace: there(),
				FinalBackup: &FinalBackup{State: BackupComplete},
			}, "DeleteKeyspace Deleting",
		},
		{"deleted while nobody knows what it has", State{
			Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true,
			ObservedKeyspace: there(func(k *member.Keyspace) { k.Revision = 0 }), FinalBackup: &FinalBackup{State: BackupComplete},
		}, "- ContentsUnknown"},
		{"deleted while nobody knows its users", State{
			Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true,
			ObservedKeyspace: there(func(k *member.Keyspace) { k.AuthRevision = 0 }), FinalBackup: &FinalBackup{State: BackupComplete},
		}, "- VersionTooOld, stalled"},
		{
			"deleted after its last backup, which needed the Secret",
			State{
				Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, ObservedKeyspace: there(),
				FinalBackup: &FinalBackup{State: BackupComplete}, SecretFinalizerNeedsRemoval: true,
			}, "DeleteKeyspace Deleting",
		},
		{
			"deleted with its data, and the Secret is held",
			State{Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, SecretFinalizerNeedsRemoval: true},
			"ReleaseSecret DataDeleted",
		},
		{
			"data that stay after all, and the Secret is held",
			State{HasFinalizer: true, SecretFinalizerNeedsRemoval: true}, "ReleaseSecret DataKept",
		},
		{
			"deleted with its namespace",
			State{
				Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, ObservedKeyspace: there(),
				FinalBackup: &FinalBackup{}, NamespaceDeleting: true,
			}, "- NamespaceDeleted, stalled",
		},
		{
			"deleted, and not admitted any more",
			State{
				Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, ObservedKeyspace: there(), ClusterRejectionReason: asleep,
			}, "DeleteKeyspace Deleting",
		},
		{
			"deleted, and never admitted",
			State{
				Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, NeverServedByCluster: true,
				ClusterRejectionReason: asleep, ClusterUnreachableReason: asleep,
			}, "DropFinalizer NeverServed",
		},
		{"deleted with its data", State{Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true}, "DropFinalizer DataDeleted"},
		{
			"deleted while the cluster sleeps",
			State{Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, ClusterUnreachableReason: asleep}, "- Asleep",
		},
		{
			"deleted after its cluster, without its final backup",
			State{
				Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, FinalBackupRequired: true,
				ClusterGone: true, ClusterUnreachableReason: asleep,
			}, "- ClusterMissing, stalled",
		},
		{
			"deleted after its cluster",
			State{Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true, ClusterGone: true, ClusterUnreachableReason: asleep},
			"DropFinalizer ClusterGone",
		},
	} {
		if got := render(Next(c.w)); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// The status message must not promise another final backup once the retry limit is reached.
func TestMessagesAboutFinalBackupRetries(t *testing.T) {
	for last, want := range map[bool]string{
		false: "; stop all clients; another backup starts within ten minutes, or immediately if you delete that MetaStoreBackup; ",
		true:  "; no further backup will be taken automatically; stop all clients, then delete that MetaStoreBackup; ",
	} {
		w := State{
			Deleting: true, HasFinalizer: true, DeleteDataOnDeletion: true,
			ObservedKeyspace: &member.Keyspace{Revision: 1, AuthRevision: 2},
			FinalBackup:      &FinalBackup{State: BackupComplete, KeyspaceChangedSinceBackup: true, IsLastAttempt: last},
		}
		if got := Next(w).Message; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}

// The status message must not advise raising the quota if it is already at the cluster's limit.
func TestMessagesNameTheLimitsOfTheCluster(t *testing.T) {
	for want, w := range map[string]State{
		"Clients can connect to the keyspace with Secret s; the cluster's limits cap it at watchers 1 instead of 2": {
			SecretName: "s", CappedSettingsMessage: "watchers 1 instead of 2", ObservedKeyspace: &member.Keyspace{},
		},
		"The keyspace has reached its quota of 7 bytes, so puts are rejected; raise spec.quota, or delete data": {
			ObservedKeyspace: &member.Keyspace{HasNoSpaceAlarm: true, QuotaBytes: 7, SizeBytes: 7},
		},
		"The keyspace has reached its quota of 7 bytes, so puts are rejected; delete data, or ask the cluster's owner to allow a larger quota in spec.keyspaces.limits": {
			AtMaxQuota: true, ObservedKeyspace: &member.Keyspace{HasNoSpaceAlarm: true, QuotaBytes: 7, SizeBytes: 7},
		},
	} {
		if got := Next(w).Message; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func render(d Decision) string {
	action := string(d.Action)
	if action == "" {
		action = "-"
	}
	out := fmt.Sprintf("%s %s", action, d.Reason)
	for _, word := range []struct {
		on   bool
		text string
	}{{d.KeyspaceReady, "ready"}, {d.Stalled, "stalled"}, {d.EmitWarningEvent, "warning"}} {
		if word.on {
			out += ", " + word.text
		}
	}
	return strings.TrimSpace(out)
}
