package keyspace

import (
	"fmt"
	"strings"
	"testing"

	"metastore.io/metastore/operator/member"
)

func TestNext(t *testing.T) {
	there := func(change ...func(*member.Keyspace)) *member.Keyspace {
		k := &member.Keyspace{QuotaBytes: 5, Revision: 1, UsersRevision: 2}
		for _, fn := range change {
			fn(k)
		}
		return k
	}
	asleep := &Blocker{Reason: "Asleep", Message: "it sleeps"}
	for _, c := range []struct {
		name string
		w    State
		want string
	}{
		{"new", State{SecretDiffers: true}, "WriteSecret SecretDiffers"},
		{"with a Secret", State{}, "CreateKeyspace KeyspaceMissing"},
		{"lost with its cluster", State{Created: true}, "CreateKeyspace KeyspaceMissing, warning"},
		{"there", State{Current: there()}, "- Serving, ready"},
		{"changed", State{Current: there(), Desired: member.KeyspaceSettings{Watchers: 1}}, "ChangeKeyspace SettingsDiffer"},
		{"another authority", State{Current: there(), Desired: member.KeyspaceSettings{ClientCA: []byte("a")}}, "ChangeKeyspace SettingsDiffer"},
		{"an import", State{Current: there(func(k *member.Keyspace) { k.Importing = true }), Desired: member.KeyspaceSettings{Watchers: 1}}, "- Importing"},
		{"corrupt and full", State{Current: there(func(k *member.Keyspace) { k.Full, k.Corrupt, k.QuotaBytes = true, true, 100 })}, "- Corrupt, stalled"},
		{"full", State{Current: there(func(k *member.Keyspace) { k.Full = true })}, "- Full, stalled"},
		{"nearly full again", State{Current: there(func(k *member.Keyspace) { k.Full, k.QuotaBytes, k.SizeBytes = true, 100, 90 })}, "- Full, stalled"},
		{"full until data were deleted", State{Current: there(func(k *member.Keyspace) { k.Full, k.QuotaBytes, k.SizeBytes = true, 100, 89 })}, "DisarmKeyspace RoomAgain"},
		{"full, and the quota is raised", State{Current: there(func(k *member.Keyspace) { k.Full = true }), Desired: member.KeyspaceSettings{QuotaBytes: 9}}, "ChangeKeyspace SettingsDiffer"},
		{"somebody else's Secret", State{SecretTaken: true, SecretDiffers: true}, "- SecretTaken, stalled"},
		{"other limits, and the Secret is taken", State{Current: there(), LimitsUpdate: &member.KeyspaceSettings{}, SecretTaken: true}, "LimitKeyspace LimitsDiffer"},
		{"other limits, and the Secret may be immutable", State{Current: there(), LimitsUpdate: &member.KeyspaceSettings{}, SecretDiffers: true}, "LimitKeyspace LimitsDiffer"},
		{"other limits, and the Secret is left over", State{Current: there(), LimitsUpdate: &member.KeyspaceSettings{}, Rejected: &Blocker{Reason: "SecretLeftOver"}}, "LimitKeyspace LimitsDiffer"},
		{"a restored Secret with a replaced CA", State{Current: there(), SecretTaken: true, SecretUntrusted: true}, "- SecretTaken, stalled"},
		{"a leftover Secret with the finalizer", State{SecretAbandoned: true, Rejected: &Blocker{Reason: "SecretLeftOver"}}, "ReleaseSecret SecretLeftOver"},
		{"members do not answer", State{Unreachable: asleep}, "- Asleep"},
		{"not admitted", State{Unreachable: asleep, Rejected: &Blocker{Reason: "NotAdmitted", NeedsUser: true}}, "- NotAdmitted, stalled"},
		{"without a name at first", State{SecretDiffers: true, Unroutable: asleep}, "- Asleep"},
		{"without a name later", State{Created: true, Unroutable: asleep, Current: there(), Desired: member.KeyspaceSettings{Watchers: 1}}, "ChangeKeyspace SettingsDiffer"},
		{"without a name, and nothing else to do", State{Created: true, Unroutable: asleep, Current: there()}, "- Asleep"},

		{"waiting for its restore", State{PendingRestore: asleep, SecretDiffers: true}, "WriteSecret SecretDiffers"},
		{"waiting for its restore, and there", State{PendingRestore: asleep, Created: true, Current: there()}, "- Asleep"},
		{"waiting for a restore, with its data", State{PendingRestore: asleep, Created: true, Loading: true, Current: there(func(k *member.Keyspace) { k.Keys = 1 })}, "- Asleep"},
		{"waiting for a restore, with other data", State{PendingRestore: asleep, Created: true, Current: there(func(k *member.Keyspace) { k.Keys = 1 })}, "BeginKeyspace DataFound, warning"},
		{"waiting for a restore, and maybe with other data", State{PendingRestore: asleep, Created: true, Current: there(func(k *member.Keyspace) { k.Revision = 0 })}, "- ContentsUnknown"},
		{"waiting for a restore, and maybe with data", State{PendingRestore: asleep, SecretDiffers: true, Current: there(func(k *member.Keyspace) { k.Revision = 0 })}, "- ContentsUnknown"},
		{"waiting for a restore, with data of an earlier object", State{PendingRestore: asleep, SecretDiffers: true, Current: there(func(k *member.Keyspace) { k.Keys = 1 })}, "BeginKeyspace DataFound, warning"},

		{"data that go with it", State{DeleteData: true, Unreachable: asleep}, "AddFinalizer DataOwned"},
		{"data of others", State{DeleteData: true, NeverServed: true, Rejected: asleep}, "- Asleep"},
		{"data of its own, and not admitted any more", State{DeleteData: true, Created: true, Rejected: asleep}, "AddFinalizer DataOwned"},
		{"data that stay after all", State{HasFinalizer: true, Unreachable: asleep}, "DropFinalizer DataKept"},

		{"deleted, Retain", State{Deleting: true, Current: there()}, "- Deleting"},
		{"deleted, Retain at the last moment", State{Deleting: true, HasFinalizer: true, Unreachable: asleep, Current: there()}, "DropFinalizer DataKept"},
		{"deleted, Delete", State{Deleting: true, HasFinalizer: true, DeleteData: true, Current: there()}, "DeleteKeyspace Deleting"},
		{"deleted, BackupThenDelete", State{Deleting: true, HasFinalizer: true, DeleteData: true, Current: there(), FinalBackup: &Backup{}}, "BackUpKeyspace LastBackup"},
		{"deleted during its last backup", State{Deleting: true, HasFinalizer: true, DeleteData: true, Current: there(), FinalBackup: &Backup{State: BackupRunning}}, "- LastBackup"},
		{"deleted after a failed backup", State{Deleting: true, HasFinalizer: true, DeleteData: true, Current: there(), FinalBackup: &Backup{State: BackupFailed}}, "- LastBackupFailed, stalled"},
		{"deleted after a backup that lacks something", State{Deleting: true, HasFinalizer: true, DeleteData: true, Current: there(), FinalBackup: &Backup{State: BackupComplete, Outdated: true}}, "- LastBackupFailed, stalled"},
		{"deleted after its last backup", State{Deleting: true, HasFinalizer: true, DeleteData: true, Current: there(), FinalBackup: &Backup{State: BackupComplete}}, "DeleteKeyspace Deleting"},
		{"deleted while nobody knows what it has", State{
			Deleting: true, HasFinalizer: true, DeleteData: true, Current: there(func(k *member.Keyspace) { k.Revision = 0 }), FinalBackup: &Backup{State: BackupComplete},
		}, "- ContentsUnknown"},
		{"deleted while nobody knows its users", State{
			Deleting: true, HasFinalizer: true, DeleteData: true, Current: there(func(k *member.Keyspace) { k.UsersRevision = 0 }), FinalBackup: &Backup{State: BackupComplete},
		}, "- VersionTooOld, stalled"},
		{"deleted after its last backup, which needed the Secret", State{Deleting: true, HasFinalizer: true, DeleteData: true, Current: there(), FinalBackup: &Backup{State: BackupComplete}, SecretHasFinalizer: true}, "DeleteKeyspace Deleting"},
		{"deleted with its data, and the Secret is held", State{Deleting: true, HasFinalizer: true, DeleteData: true, SecretHasFinalizer: true}, "ReleaseSecret DataDeleted"},
		{"data that stay after all, and the Secret is held", State{HasFinalizer: true, SecretHasFinalizer: true}, "ReleaseSecret DataKept"},
		{"deleted with its namespace", State{Deleting: true, HasFinalizer: true, DeleteData: true, Current: there(), FinalBackup: &Backup{}, NamespaceDeleting: true}, "- NamespaceDeleted, stalled"},
		{"deleted, and not admitted any more", State{Deleting: true, HasFinalizer: true, DeleteData: true, Current: there(), Rejected: asleep}, "DeleteKeyspace Deleting"},
		{"deleted, and never admitted", State{Deleting: true, HasFinalizer: true, DeleteData: true, NeverServed: true, Rejected: asleep, Unreachable: asleep}, "DropFinalizer NeverServed"},
		{"deleted with its data", State{Deleting: true, HasFinalizer: true, DeleteData: true}, "DropFinalizer DataDeleted"},
		{"deleted while the cluster sleeps", State{Deleting: true, HasFinalizer: true, DeleteData: true, Unreachable: asleep}, "- Asleep"},
		{"deleted after its cluster, without its final backup", State{Deleting: true, HasFinalizer: true, DeleteData: true, FinalBackupRequired: true, ClusterGone: true, Unreachable: asleep}, "- ClusterMissing, stalled"},
		{"deleted after its cluster", State{Deleting: true, HasFinalizer: true, DeleteData: true, ClusterGone: true, Unreachable: asleep}, "DropFinalizer ClusterGone"},
	} {
		if got := render(Next(c.w)); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// The message must not promise a backup that will not be taken.
func TestMessagesAboutFinalBackupRetries(t *testing.T) {
	for last, want := range map[bool]string{
		false: "; stop all clients; another backup starts within ten minutes, or immediately if you delete that MetaStoreBackup; ",
		true:  "; no further backup will be taken automatically; stop all clients, then delete that MetaStoreBackup; ",
	} {
		w := State{
			Deleting: true, HasFinalizer: true, DeleteData: true, Current: &member.Keyspace{Revision: 1, UsersRevision: 2},
			FinalBackup: &Backup{State: BackupComplete, Outdated: true, LastAttempt: last},
		}
		if got := Next(w).Message; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}

// The message must not advise raising a quota that is at the cluster's limit.
func TestMessagesNameTheLimitsOfTheCluster(t *testing.T) {
	for want, w := range map[string]State{
		"Clients can connect to the keyspace with Secret s; the cluster's limits cap it at watchers 1 instead of 2": {SecretName: "s", Lowered: "watchers 1 instead of 2", Current: &member.Keyspace{}},
		"The keyspace has reached its quota of 7 bytes, so puts are rejected; raise spec.quota, or delete data":     {Current: &member.Keyspace{Full: true, QuotaBytes: 7, SizeBytes: 7}},
		"The keyspace has reached its quota of 7 bytes, so puts are rejected; delete data, or ask the cluster's owner to allow a larger quota in spec.keyspaces.limits": {
			AtMaxQuota: true, Current: &member.Keyspace{Full: true, QuotaBytes: 7, SizeBytes: 7},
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
	}{{d.Ready, "ready"}, {d.Stalled, "stalled"}, {d.Warning, "warning"}} {
		if word.on {
			out += ", " + word.text
		}
	}
	return strings.TrimSpace(out)
}
