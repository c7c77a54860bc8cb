package system

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// corruptionTargets has, for each kind of data file, its glob patterns for both engines and the offset of the
// byte to corrupt.
var corruptionTargets = map[string]struct {
	patterns []string
	offset   int64
}{
	"log":    {[]string{"log/*.log"}, 120},
	"engine": {[]string{"engine/*/*.sst", "engine/*/dump"}, 30},
}

// A member with a corrupt file exits with a dedicated exit code, and names the file and the offset. The other
// members keep serving, and a replacement member receives all data.
func TestFaultsCorruptFile(t *testing.T) {
	t.Parallel()
	for what, damage := range corruptionTargets {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			member.RunForEachEngine(t, func(t *testing.T, engine string) {
				members := member.NewCluster(t, engine, 3, faultFlags...)
				member.StartAll(members)
				h := startHistory(t, 6, members...)
				victim := member.AllExcept(members, member.Leader(t, members))[0]
				rest := member.AllExcept(members, victim)
				file := waitFile(t, h, victim, damage.patterns)
				id := member.ID(t, victim)
				victim.Terminate()
				flipBit(t, file, damage.offset)
				victim.Start()
				readUntilExit(t, victim)
				if code := victim.WaitForExitCode(member.RequestTimeout); code != exit.DataCorrupt {
					t.Errorf("exit code %d, want %d", code, exit.DataCorrupt)
				}
				_, last, _ := strings.Cut(victim.Output.String(), "metastore: ")
				if !strings.Contains(last, file) || !strings.Contains(last, "offset") || !strings.Contains(last, "replace it") {
					t.Errorf("it does not tell the place in %s, and what to do:\n%s", file, last)
				}
				h.awaitProgress(50)
				h.nextRound()
				fresh := replaceMember(t, victim, id, rest)
				h.verify(append(rest, fresh)...)
				member.RequireEqualKVHashes(t, append(rest, fresh))
			})
		})
	}
}

// waitFile waits until a member has a file that matches one of the patterns.
func waitFile(t *testing.T, h *history, m *member.Member, patterns []string) (file string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); file == ""; {
		h.awaitProgress(50)
		for _, p := range patterns {
			if found, err := filepath.Glob(filepath.Join(m.Dir, p)); err == nil && len(found) > 0 {
				file = found[0]
			}
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s has none of %v", m.Dir, patterns)
		}
	}
	return file
}

func flipBit(t *testing.T, file string, offset int64) {
	t.Helper()
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	_, err = f.ReadAt(b[:], offset)
	b[0] ^= 1
	if err == nil {
		_, err = f.WriteAt(b[:], offset)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// readUntilExit reads all keys of a member until it exits, because corruption may be detected only on a read.
func readUntilExit(t *testing.T, m *member.Member) {
	t.Helper()
	c := member.Connect(t, m)
	member.Eventually(t, member.RequestTimeout, func() error {
		if !m.Running() {
			return nil
		}
		_, err := c.Get(member.ContextWithTimeout(t, time.Second), "", clientv3.WithFromKey(), clientv3.WithSerializable())
		if err == nil {
			err = errors.New("everything was read")
		}
		return err
	})
}

// replaceMember removes a lost member and adds a new one.
func replaceMember(t *testing.T, lost *member.Member, id uint64, rest []*member.Member) *member.Member {
	t.Helper()
	c := member.Connect(t, rest...)
	member.Eventually(t, member.RequestTimeout, func() error {
		_, err := c.MemberRemove(member.ContextWithTimeout(t, 10*time.Second), id)
		if err != nil && !errors.Is(err, rpctypes.ErrUnhealthy) {
			t.Fatal(err)
		}
		return err
	})
	m := member.NewJoiningMember(t, lost.Name+"-again", lost.Engine, rest)
	m.Flags = lost.Flags
	id = member.AddLearner(t, c, m)
	m.Start()
	member.Promote(t, c, id)
	m.WaitServing()
	return m
}
