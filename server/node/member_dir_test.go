package node

import (
	"context"
	"errors"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/sys/disk"
)

// etcdScript is a fixture for running shell commands on a data directory, as a script written for etcd would.
// The directory "the data" belongs to a stopped member that was restored from a snapshot and has the key
// "old". The directory "spare" is a second restore of the same snapshot, with the same member ID.
type etcdScript struct {
	*testing.T
	root    string
	start   func() (keys int64, err error)
	restore func(dir string)
}

func newEtcdScript(t *testing.T, asEtcd bool) *etcdScript {
	s, c, file := &etcdScript{T: t, root: t.TempDir()}, memoryConfig(t), emptySnapshot(t)
	c.ListenClientURLs = []url.URL{{Scheme: "http", Host: freeport.On("127.0.0.1")}}
	c.DataDir, c.WritesEtcdDBPlaceholder = filepath.Join(s.root, "the data"), asEtcd
	restore := func(dir string, asEtcd bool) {
		c := c
		c.DataDir, c.WritesEtcdDBPlaceholder = filepath.Join(s.root, dir), asEtcd
		if err := storage.Restore(t.Context(), c, storage.RestoreOptions{SnapshotPath: file}); err != nil {
			t.Fatal(err)
		}
	}
	s.restore = func(dir string) { restore(dir, true) }
	s.start = func() (int64, error) {
		n, err := Start(t.Context(), c)
		if err != nil {
			return 0, err
		}
		client := clientOf(t, c.ListenClientURLs[0].Host)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		r, err := client.Get(ctx, "old")
		if err == nil {
			_, err = client.Put(ctx, "old", "v")
		}
		if err := errors.Join(err, client.Close(), n.Stop(t.Context())); err != nil {
			t.Fatal(err)
		}
		return r.Count, nil
	}
	restore("the data", asEtcd)
	s.restore("spare")
	s.wantKeys(0)
	return s
}

func (s *etcdScript) sh(script string) {
	s.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = s.root, append(os.Environ(), "D=the data")
	if out, err := cmd.CombinedOutput(); err != nil {
		s.Fatalf("%s: %v: %s", script, err, out)
	}
}

func (s *etcdScript) wantKeys(want int64) {
	s.Helper()
	if got, err := s.start(); err != nil || got != want {
		s.Fatalf("the member has %d keys, want %d: %v", got, want, err)
	}
}

// follow checks that the member refuses to start, and then runs the shell command that the error message
// suggests for the given goal.
func (s *etcdScript) follow(goal string) {
	s.Helper()
	_, err := s.start()
	var exitErr *exit.Error
	if !errors.As(err, &exitErr) || exitErr.Code != exit.WrongDataDir {
		s.Fatalf("the member must refuse to start: %v", err)
	}
	command := regexp.MustCompile(goal + `[^:]*: (.*)`).FindStringSubmatch(err.Error())
	if command == nil {
		s.Fatalf("no advice %q in: %v", goal, err)
	}
	if strings.Contains(command[1], "NEW/") {
		s.restore("NEW")
	}
	s.sh(command[1])
}

// rollBack rewrites the MARKER file as an earlier release would write it.
func (s *etcdScript) rollBack() {
	s.Helper()
	d, err := datadir.Open(disk.OS(), filepath.Join(s.root, "the data"))
	if err != nil {
		s.Fatal(err)
	}
	if err := errors.Join(d.UpdateMetadata(func(m *datadir.MemberMetadata) error {
		m.EtcdDBPlaceholderID = ""
		return nil
	}), d.Close()); err != nil {
		s.Fatal(err)
	}
}

// After a script has changed the member/ subdirectory, the member refuses to start, and the commands that its
// error suggests work.
func TestScriptChangesMemberDir(t *testing.T) {
	t.Parallel()
	const moveIn = `rm -rf "$D/member"; mv spare/member "$D"`
	for name, c := range map[string]struct {
		script, goal string
		ownSettings  bool
		keys         int64
	}{
		"moved in":               {script: moveIn, goal: "To serve that data"},
		"moved in, own settings": {script: moveIn, goal: "To serve that data", ownSettings: true},
		"moved in, spare gone":   {script: moveIn + "; rm -r spare", goal: "To serve a snapshot"},
		"moved in by mistake":    {script: moveIn, goal: "To keep", keys: 1},
		"copied over":            {script: `cp -R spare/member "$D"`, goal: "To serve that data"},
		"moved into empty":       {script: `rm -r "$D"/*; mv spare/member "$D"`, goal: "To serve that data"},
		"etcd's copied over":     {script: `echo bbolt > "$D/member/snap/db"`, goal: "To keep", keys: 1},
		"deleted":                {script: `rm -r "$D/member"`, goal: "To wipe"},
		"deleted by mistake":     {script: `rm -r "$D/member"`, goal: "To keep", keys: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newEtcdScript(t, !c.ownSettings)
			s.sh(c.script)
			s.follow(c.goal)
			s.wantKeys(c.keys)
			// The data must stay inside $D, which may be the only volume.
			s.sh(`test -z "$(find . -path "./$D" -prune -o -name MARKER -print | grep -v -e spare -e NEW)"`)
		})
	}
}

func TestMemberDirMovedAsideAndBack(t *testing.T) {
	t.Parallel()
	s := newEtcdScript(t, true)
	s.sh(`mv "$D/member" aside; mv aside "$D/member"`)
	s.wantKeys(1)
	s.sh(`mv "$D/member" aside; mv spare/member "$D"`)
	s.follow("To serve that data")
	s.wantKeys(0)
	s.sh(`rm -r "$D/member"; mv aside "$D/member"`)
	s.follow("To serve that data")
	s.wantKeys(1)
}

// A copy of the member/ subdirectory is not a backup, so putting it back must not appear to restore the data.
func TestMemberDirOfEarlierStart(t *testing.T) {
	t.Parallel()
	s := newEtcdScript(t, true)
	s.sh(`cp -R "$D/member" backup`)
	s.wantKeys(1)
	s.sh(`rm -r "$D/member"; mv backup "$D/member"`)
	s.follow("To keep")
	s.wantKeys(1)
}

func TestUnchangedMemberDirStarts(t *testing.T) {
	t.Parallel()
	s := newEtcdScript(t, true)
	s.sh(`cp "$D/MARKER" marker`)
	s.wantKeys(1)
	s.sh(`cp marker "$D/MARKER"`) // Simulate a crash between writing the placeholder and the MARKER file.
	s.wantKeys(1)
	s.rollBack()
	s.wantKeys(1)
	s.rollBack()
	s.sh(`head -n 1 spare/member/snap/db > "$D/member/snap/db"`) // Earlier releases write a one-line placeholder.
	s.wantKeys(1)
	s.rollBack()
	s.sh(`rm -r "$D/member"`) // The earliest releases write no placeholder.
	s.wantKeys(1)
}
