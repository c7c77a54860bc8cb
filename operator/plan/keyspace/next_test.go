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
	asleep := &Hindrance{Reason: "Asleep", Message: "it sleeps"}
	for _, c := range []struct {
		name string
		w    World
		want string
	}{
		{"new", World{SecretDiffers: true}, "WriteSecret SecretDiffers"},
		{"with a Secret", World{}, "CreateKeyspace KeyspaceMissing"},
		{"lost with its cluster", World{Created: true}, "CreateKeyspace KeyspaceMissing, warning"},
		{"there", World{Present: there()}, "- Serving, ready"},
		{"changed", World{Present: there(), Wanted: member.KeyspaceSettings{Watchers: 1}}, "ChangeKeyspace SettingsDiffer"},
		{"another authority", World{Present: there(), Wanted: member.KeyspaceSettings{ClientCA: []byte("a")}}, "ChangeKeyspace SettingsDiffer"},
		{"an import", World{Present: there(func(k *member.Keyspace) { k.Importing = true }), Wanted: member.KeyspaceSettings{Watchers: 1}}, "- Importing"},
		{"corrupt and full", World{Present: there(func(k *member.Keyspace) { k.Full, k.Corrupt, k.QuotaBytes = true, true, 100 })}, "- Corrupt, stalled"},
		{"full", World{Present: there(func(k *member.Keyspace) { k.Full = true })}, "- Full, stalled"},
		{"nearly full again", World{Present: there(func(k *member.Keyspace) { k.Full, k.QuotaBytes, k.SizeBytes = true, 100, 90 })}, "- Full, stalled"},
		{"full until data were deleted", World{Present: there(func(k *member.Keyspace) { k.Full, k.QuotaBytes, k.SizeBytes = true, 100, 89 })}, "DisarmKeyspace RoomAgain"},
		{"full, and the quota is raised", World{Present: there(func(k *member.Keyspace) { k.Full = true }), Wanted: member.KeyspaceSettings{QuotaBytes: 9}}, "ChangeKeyspace SettingsDiffer"},
		{"somebody else's Secret", World{SecretTaken: true, SecretDiffers: true}, "- SecretTaken, stalled"},
		{"other limits, and the Secret is taken", World{Present: there(), Limited: &member.KeyspaceSettings{}, SecretTaken: true}, "LimitKeyspace LimitsDiffer"},
		{"other limits, and the Secret may be immutable", World{Present: there(), Limited: &member.KeyspaceSettings{}, SecretDiffers: true}, "LimitKeyspace LimitsDiffer"},
		{"other limits, and the Secret is left over", World{Present: there(), Limited: &member.KeyspaceSettings{}, Refused: &Hindrance{Reason: "SecretLeftOver"}}, "LimitKeyspace LimitsDiffer"},
		{"a restored Secret with a replaced CA", World{Present: there(), SecretTaken: true, SecretUntrusted: true}, "- SecretTaken, stalled"},
		{"a leftover Secret with the finalizer", World{SecretAbandoned: true, Refused: &Hindrance{Reason: "SecretLeftOver"}}, "ReleaseSecret SecretLeftOver"},
		{"members do not answer", World{Silent: asleep}, "- Asleep"},
		{"not admitted", World{Silent: asleep, Refused: &Hindrance{Reason: "NotAdmitted", Input: true}}, "- NotAdmitted, stalled"},
		{"without a name at first", World{SecretDiffers: true, Unnamed: asleep}, "- Asleep"},
		{"without a name later", World{Created: true, Unnamed: asleep, Present: there(), Wanted: member.KeyspaceSettings{Watchers: 1}}, "ChangeKeyspace SettingsDiffer"},
		{"without a name, and nothing else to do", World{Created: true, Unnamed: asleep, Present: there()}, "- Asleep"},

		{"waiting for its restore", World{Awaits: asleep, SecretDiffers: true}, "WriteSecret SecretDiffers"},
		{"waiting for its restore, and there", World{Awaits: asleep, Created: true, Present: there()}, "- Asleep"},
		{"waiting for a restore, with its data", World{Awaits: asleep, Created: true, Loading: true, Present: there(func(k *member.Keyspace) { k.Keys = 1 })}, "- Asleep"},
		{"waiting for a restore, with other data", World{Awaits: asleep, Created: true, Present: there(func(k *member.Keyspace) { k.Keys = 1 })}, "BeginKeyspace DataFound, warning"},
		{"waiting for a restore, and maybe with other data", World{Awaits: asleep, Created: true, Present: there(func(k *member.Keyspace) { k.Revision = 0 })}, "- ContentsUnknown"},
		{"waiting for a restore, and maybe with data", World{Awaits: asleep, SecretDiffers: true, Present: there(func(k *member.Keyspace) { k.Revision = 0 })}, "- ContentsUnknown"},
		{"waiting for a restore, with data of an earlier object", World{Awaits: asleep, SecretDiffers: true, Present: there(func(k *member.Keyspace) { k.Keys = 1 })}, "BeginKeyspace DataFound, warning"},

		{"data that go with it", World{DeleteData: true, Silent: asleep}, "AddFinalizer DataOwned"},
		{"data of others", World{DeleteData: true, NeverServed: true, Refused: asleep}, "- Asleep"},
		{"data of its own, and not admitted any more", World{DeleteData: true, Created: true, Refused: asleep}, "AddFinalizer DataOwned"},
		{"data that stay after all", World{Finalizer: true, Silent: asleep}, "DropFinalizer DataKept"},

		{"deleted, Retain", World{Deleting: true, Present: there()}, "- Deleting"},
		{"deleted, Retain at the last moment", World{Deleting: true, Finalizer: true, Silent: asleep, Present: there()}, "DropFinalizer DataKept"},
		{"deleted, Delete", World{Deleting: true, Finalizer: true, DeleteData: true, Present: there()}, "DeleteKeyspace Deleting"},
		{"deleted, BackupThenDelete", World{Deleting: true, Finalizer: true, DeleteData: true, Present: there(), LastBackup: &Backup{}}, "BackUpKeyspace LastBackup"},
		{"deleted during its last backup", World{Deleting: true, Finalizer: true, DeleteData: true, Present: there(), LastBackup: &Backup{State: BackupRunning}}, "- LastBackup"},
		{"deleted after a failed backup", World{Deleting: true, Finalizer: true, DeleteData: true, Present: there(), LastBackup: &Backup{State: BackupFailed}}, "- LastBackupFailed, stalled"},
		{"deleted after a backup that lacks something", World{Deleting: true, Finalizer: true, DeleteData: true, Present: there(), LastBackup: &Backup{State: BackupComplete, Outdated: true}}, "- LastBackupFailed, stalled"},
		{"deleted after its last backup", World{Deleting: true, Finalizer: true, DeleteData: true, Present: there(), LastBackup: &Backup{State: BackupComplete}}, "DeleteKeyspace Deleting"},
		{"deleted while nobody knows what it has", World{
			Deleting: true, Finalizer: true, DeleteData: true, Present: there(func(k *member.Keyspace) { k.Revision = 0 }), LastBackup: &Backup{State: BackupComplete},
		}, "- ContentsUnknown"},
		{"deleted while nobody knows its users", World{
			Deleting: true, Finalizer: true, DeleteData: true, Present: there(func(k *member.Keyspace) { k.UsersRevision = 0 }), LastBackup: &Backup{State: BackupComplete},
		}, "- VersionTooOld, stalled"},
		{"deleted after its last backup, which needed the Secret", World{Deleting: true, Finalizer: true, DeleteData: true, Present: there(), LastBackup: &Backup{State: BackupComplete}, SecretHeld: true}, "DeleteKeyspace Deleting"},
		{"deleted with its data, and the Secret is held", World{Deleting: true, Finalizer: true, DeleteData: true, SecretHeld: true}, "ReleaseSecret DataDeleted"},
		{"data that stay after all, and the Secret is held", World{Finalizer: true, SecretHeld: true}, "ReleaseSecret DataKept"},
		{"deleted with its namespace", World{Deleting: true, Finalizer: true, DeleteData: true, Present: there(), LastBackup: &Backup{}, NamespaceDeleting: true}, "- NamespaceDeleted, stalled"},
		{"deleted, and not admitted any more", World{Deleting: true, Finalizer: true, DeleteData: true, Present: there(), Refused: asleep}, "DeleteKeyspace Deleting"},
		{"deleted, and never admitted", World{Deleting: true, Finalizer: true, DeleteData: true, NeverServed: true, Refused: asleep, Silent: asleep}, "DropFinalizer NeverServed"},
		{"deleted with its data", World{Deleting: true, Finalizer: true, DeleteData: true}, "DropFinalizer DataDeleted"},
		{"deleted while the cluster sleeps", World{Deleting: true, Finalizer: true, DeleteData: true, Silent: asleep}, "- Asleep"},
		{"deleted after its cluster, without its final backup", World{Deleting: true, Finalizer: true, DeleteData: true, BackupOwed: true, ClusterGone: true, Silent: asleep}, "- ClusterMissing, stalled"},
		{"deleted after its cluster", World{Deleting: true, Finalizer: true, DeleteData: true, ClusterGone: true, Silent: asleep}, "DropFinalizer ClusterGone"},
	} {
		if got := render(Next(c.w)); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// The message must not promise a backup that will not be taken.
func TestMessagesAboutFurtherBackups(t *testing.T) {
	for last, want := range map[bool]string{
		false: "; stop all clients; another backup starts within ten minutes, or immediately if you delete that MetaStoreBackup; ",
		true:  "; no further backup will be taken automatically; stop all clients, then delete that MetaStoreBackup; ",
	} {
		w := World{
			Deleting: true, Finalizer: true, DeleteData: true, Present: &member.Keyspace{Revision: 1, UsersRevision: 2},
			LastBackup: &Backup{State: BackupComplete, Outdated: true, Last: last},
		}
		if got := Next(w).Message; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}

// The message must not advise raising a quota that is at the cluster's limit.
func TestMessagesNameTheLimitsOfTheCluster(t *testing.T) {
	for want, w := range map[string]World{
		"Clients can connect to the keyspace with Secret s; the cluster's limits cap it at watchers 1 instead of 2": {SecretName: "s", Lowered: "watchers 1 instead of 2", Present: &member.Keyspace{}},
		"The keyspace has reached its quota of 7 bytes, so puts are rejected; raise spec.quota, or delete data":     {Present: &member.Keyspace{Full: true, QuotaBytes: 7, SizeBytes: 7}},
		"The keyspace has reached its quota of 7 bytes, so puts are rejected; delete data, or ask the cluster's owner to allow a larger quota in spec.keyspaces.limits": {
			MostQuota: true, Present: &member.Keyspace{Full: true, QuotaBytes: 7, SizeBytes: 7},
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
