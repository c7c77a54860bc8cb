package intake

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/copyspace"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// member has a soft-deleted keyspace, and a volume that holds only the spooled files.
type member struct {
	*Intake
	usedBytes int64
}

func newMember(t *testing.T, quotaBytes, volumeBytes int64) *member {
	m, dir := &member{}, t.TempDir()
	checkFreeSpace := func(bytes int64) error {
		files, err := os.ReadDir(dir)
		for _, f := range files {
			if info, err := f.Info(); err == nil {
				bytes += info.Size()
			}
		}
		if bytes > volumeBytes {
			return errors.New("full")
		}
		return err
	}
	m.Intake = New(Options{
		Dir:  dir,
		Size: func() engine.SpaceUsage { return engine.SpaceUsage{TotalBytes: m.usedBytes, UsedBytes: m.usedBytes} },
		Space: copyspace.Member{
			QuotaBytes: quotaBytes, HasSoftDeleted: func() bool { return true }, CheckFreeSpace: checkFreeSpace,
		},
	})
	return m
}

// send transfers a file of zeros, and calls during before the transfer ends. It returns nil if the file was spooled.
func (m *member) send(op copyspace.Operation, sizeBytes int, during func()) error {
	sent := false
	_, err := m.Receive(context.Background(), Request{Operation: op, Next: func() (Chunk, error) {
		if sent {
			during()
			return Chunk{}, io.EOF
		}
		sent = true
		return Chunk{Data: make([]byte, sizeBytes)}, nil
	}})
	if errors.As(err, new(InvalidError)) {
		return nil
	}
	return err
}

func TestConcurrentFilesAreCountedTogether(t *testing.T) {
	const full = 1000
	for name, c := range map[string]struct {
		quota, volume int64
		first, second copyspace.Operation
		tooLarge      error
	}{
		"imports share the quota":    {full, 10 * full, copyspace.Import, copyspace.Import, ErrOverQuota},
		"imports share the volume":   {-1, full, copyspace.Import, copyspace.Import, state.ErrNoSpaceForKeyspaceCopy},
		"a restore counts an import": {full, 10 * full, copyspace.Import, copyspace.TenantRestore, ErrOverQuota},
		"an import counts a replica": {full, 10 * full, copyspace.ReplicaStart, copyspace.Import, ErrOverQuota},
		"replicas share the volume": {
			10, full, copyspace.ReplicaStart, copyspace.ReplicaResync, state.ErrNoSpaceForKeyspaceCopy,
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMember(t, c.quota, c.volume)
			var second, tooLarge error
			err := m.send(c.first, 600, func() {
				second, tooLarge = m.send(c.second, 600, func() {}), m.send(c.second, full+1, func() {})
			})
			if err != nil || !errors.Is(second, ErrBusy) || !errors.Is(tooLarge, c.tooLarge) {
				t.Errorf("the first file: %v; the second: %v; one that never fits: %v", err, second, tooLarge)
			}
			if err := m.send(c.second, 600, func() {}); err != nil {
				t.Errorf("after the first file is gone: %v", err)
			}
		})
	}
}

func TestSlowTransferTimesOut(t *testing.T) {
	for _, c := range []struct {
		name         string
		pause        time.Duration
		chunkBytes   int
		minRate      bool
		timeoutAfter time.Duration // 0 if the transfer must not time out
	}{
		{"a pause", idleTimeout + time.Second, 1, false, idleTimeout},
		{"a trickle", 50 * time.Second, 1, true, minRateGracePeriod + 50*time.Second},
		{"a trickle without a minimum rate", 50 * time.Second, 1, false, 0},
		{"a large file", time.Second, 300 << 10, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, data := time.Now(), make([]byte, c.chunkBytes)
			next := func() (Chunk, error) {
				if time.Sleep(c.pause); time.Since(began) > 3*minRateGracePeriod {
					return Chunk{}, io.EOF
				}
				return Chunk{Data: data}, nil
			}
			s := &Snapshot{intake: newMember(t, -1, 1<<40).Intake}
			err := s.spool(io.Discard, Request{Next: next, RequireMinRate: c.minRate}, func() error { return nil })
			took, timedOut := time.Since(began), status.Code(err) == codes.DeadlineExceeded
			if c.timeoutAfter == 0 && err != nil || c.timeoutAfter > 0 && (!timedOut || took > c.timeoutAfter) {
				t.Errorf("%s: %v after %v", c.name, err, took)
			}
			time.Sleep(2 * idleTimeout) // let the last call of next return
		})
	}
}

func TestAdmitProtectsSoftDeletedKeyspaces(t *testing.T) {
	for name, c := range map[string]struct {
		op                       copyspace.Operation
		used, oldBytes, newBytes int64
		admitted                 bool
	}{
		"a start that would purge":           {copyspace.ReplicaStart, 72, 0, 20, false},
		"a start that frees its old data":    {copyspace.ReplicaStart, 72, 10, 20, true},
		"a start that does not grow":         {copyspace.ReplicaStart, 88, 20, 20, true},
		"a standby that would purge":         {copyspace.StandbyStart, 72, 0, 20, false},
		"a standby as full as its primary":   {copyspace.StandbyStart, 69, 0, 20, true},
		"a resync with the source's changes": {copyspace.ReplicaResync, 88, 20, 30, true},
		"a resync beyond the quota":          {copyspace.ReplicaResync, 88, 20, 32, false},
	} {
		m := newMember(t, 100, 1000)
		m.usedBytes = c.used
		s := &Snapshot{intake: m.Intake, operation: c.op}
		if err := s.Admit(t.Context(), c.oldBytes, c.newBytes); c.admitted != (err == nil) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A standby loads several keyspaces at once.
func TestLoadWaitsForTheOutcomeOfAnother(t *testing.T) {
	for _, firstCompletes := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			m := newMember(t, 100, 1000)
			first := &Snapshot{intake: m.Intake, operation: copyspace.StandbyStart}
			second, result := *first, make(chan error, 1)
			if err := first.Admit(t.Context(), 0, 50); err != nil {
				t.Fatal(err)
			}
			go func() { result <- second.Admit(t.Context(), 0, 50) }()
			if synctest.Wait(); firstCompletes {
				if err := first.LoadRows(50, func() error { m.usedBytes = 50; return nil }); err != nil {
					t.Fatal(err)
				}
			}
			first.Close()
			if err := <-result; firstCompletes != (err != nil) {
				t.Errorf("the first load completes: %t; the second: %v", firstCompletes, err)
			}
		})
	}
}

func TestLoadStopsWhenOtherWritesTakeItsSpace(t *testing.T) {
	m := newMember(t, 100, 1000)
	s := &Snapshot{intake: m.Intake, operation: copyspace.ReplicaStart}
	if err := s.Admit(t.Context(), 0, 50); err != nil {
		t.Fatal(err)
	}
	m.usedBytes = 85
	if err := s.LoadRows(1, func() error { return nil }); !errors.Is(err, state.ErrNoSpaceForKeyspaceCopy) {
		t.Errorf("got %v", err)
	}
}
