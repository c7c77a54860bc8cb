package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/test/system/member"
)

// awaitArchived waits until the archiver at the address has uploaded a recovery point later than now, and
// returns its status.
func awaitArchived(t *testing.T, address string) (s pitr.ArchiverStatus) {
	t.Helper()
	// A recovery point is stamped with the time at which its response arrived, so the next point may have
	// been requested before now. Wait for the second one, which was certainly requested later.
	after := time.Now()
	for range 2 {
		member.Eventually(t, member.RequestTimeout, func() error {
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/status", nil)
			if err != nil {
				return err
			}
			request.Close = true
			r, err := http.DefaultClient.Do(request)
			if err != nil {
				return err
			}
			defer r.Body.Close()
			if err := json.NewDecoder(r.Body).Decode(&s); err != nil || s.NewestRecoveryPointTime.After(after) {
				return err
			}
			return fmt.Errorf("the status is %+v", s)
		})
		after = s.NewestRecoveryPointTime
	}
	return s
}

// archiveAndRestore archives a member's changes, and restores to a time and to a revision. destFlags holds
// the destination's flags.
func archiveAndRestore(t *testing.T, dest string, destFlags ...string) {
	t.Helper()
	m := startSingleMember(t)
	c := member.Connect(t, m)
	put := func(value string) int64 {
		r, err := c.Put(member.ContextWithTimeout(t, member.RequestTimeout), "k", value)
		if err != nil {
			t.Fatal(err)
		}
		return r.Header.Revision
	}
	recipients, identity := ageKey(t)
	status := freeport.On("127.0.0.1")
	put("first")
	p := startBackup(t, append([]string{
		"follow", "c", "--to", dest, "--endpoints", endpointsOf(m), "--every=1s", "--listen", status, "--age-recipients-file", recipients,
	}, destFlags...)...)
	first := awaitArchived(t, status)
	second := put("second")
	put("third")
	awaitArchived(t, status)
	p.terminate(t)
	if r, code := p.result(t); code != 0 {
		t.Fatalf("the follower ends with %d, %+v", code, r)
	}

	destFlags = append(destFlags, "--age-identity-file", identity)
	mustBackup(t, append([]string{"verify", "c", "--from", dest}, destFlags...)...)
	for until, want := range map[string]string{
		"--until=" + first.NewestRecoveryPointTime.In(time.FixedZone("", -5*3600)).Format(time.RFC3339Nano): "first",
		"--until-revision=" + strconv.FormatInt(second, 10):                                                 "second",
		"--until=latest": "third",
	} {
		r := member.NewCluster(t, config.EngineMemory, 1)[0]
		if done := mustBackup(t, append(restoreArgs(r, "c", dest, destFlags...), until)...); done.RecoveryPoint == nil {
			t.Errorf("%s: the result does not say which moment it was: %+v", until, done)
		}
		r.Start()
		r.WaitServing()
		wantValue(t, member.Connect(t, r), want)
		r.Kill()
	}
	restore := restoreArgs(member.New(t, "other", config.EngineMemory), "c", dest, destFlags...)
	wantRefused(t, failure.NoRecoveryPoint, "nearest", append(restore, "--until=2001-02-03T04:05Z")...)
	wantRefused(t, failure.InvalidArgument, "specify --until", restore...)
}

func TestBackupFollowAndRestore(t *testing.T) {
	t.Parallel()
	archiveAndRestore(t, t.TempDir())
}

func TestBackupFollowsToS3(t *testing.T) {
	s := startS3(t)
	s.use()
	archiveAndRestore(t, "s3://backups/some/prefix", s.args(s.address)...)
}

func TestUntilRequiresTimeZone(t *testing.T) {
	t.Parallel()
	want := time.Date(2026, 1, 2, 13, 3, 0, 0, time.UTC)
	for text, ok := range map[string]bool{
		"2026-01-02T13:03:00Z": true, "2026-01-02T14:03:00.000+01:00": true, "2026-01-02T14:03+01:00": true, "2026-01-02 08:03-05:00": true,
		"2026-01-02T18:33:00.000000+0530": true, "2026-01-02 13:03:00.00000+00": true, "2026-01-02 14:03:00 +0100": true,
		"2026-01-02 14:03:00 +0100 CET": true, "2026-01-02 18:48:00 +0545 +0545": true,
		"2026-01-02 13:03:00.000 UTC\n": true, "2026-01-02 14:03:00 CET": false,
		"2026-01-02T13:03:00": false, "2026-01-02": false, "14:03": false, "": false, "0001-01-01T00:00:00Z": false,
	} {
		var u pitr.RecoveryTarget
		if err := (untilFlagValue{&u}).Set(text); ok != (err == nil) || ok && !u.Time.Equal(want) {
			t.Errorf("%q is %s: %v", text, u.Time, err)
		}
	}
}
