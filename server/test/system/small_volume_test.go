package system

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/test/system/member"
)

// TestVolumeRefusesPutsBeforeItIsFull writes as much as possible to a member with default settings on a small
// volume. The member rejects puts with NOSPACE and never exits. Reads, deletes and compactions still work,
// and puts succeed again once space is reclaimed.
func TestVolumeRefusesPutsBeforeItIsFull(t *testing.T) {
	t.Parallel()
	sizes := []int{256}
	if *faultCycles >= 100 {
		sizes = []int{256, 512, 1024}
	}
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		for _, megabytes := range sizes {
			t.Run(fmt.Sprintf("%dMiB", megabytes), func(t *testing.T) { testSmallVolume(t, engine, megabytes) })
		}
	})
}

func testSmallVolume(t *testing.T, engine string, megabytes int) {
	m := member.New(t, "m0", engine)
	v := attachVolumes(t, []*member.Member{m}, megabytes)[0]
	m.Start()
	m.WaitServing()
	lowest := v.trackMinFreeBytes(t)
	f := filler{t: t, members: []*member.Member{m}, c: member.Connect(t, m)}
	for round := range 3 {
		f.put("first", "1")
		f.put("deleted", "1")
		f.fill(round)
		t.Logf("%s, round %d: NOSPACE after %d MiB of puts, at least %d MiB of %d were free", engine, round,
			f.bytes.Swap(0)>>20, lowest.Load()>>20, megabytes)
		f.checkNoSpaceMode()
		if round == 1 { // Restart while the volume is at its fullest.
			m.Kill()
			m.Start()
			m.WaitServing()
			f.checkNoSpaceMode()
		}
		f.reclaimSpace()
	}
}

// trackMinFreeBytes continuously records the lowest free space on the volume.
func (v *volume) trackMinFreeBytes(t *testing.T) *atomic.Int64 {
	var lowest atomic.Int64
	lowest.Store(1 << 62)
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() {
		for ctx.Err() == nil {
			if now, err := disk.VolumeOf(v.mount); err == nil {
				lowest.Store(min(lowest.Load(), now.FreeBytes))
			}
			time.Sleep(5 * time.Millisecond) // poll interval
		}
	})
	t.Cleanup(func() { cancel(); watching.Wait() })
	return &lowest
}

// filler fills the volumes of some members through a client.
type filler struct {
	t       *testing.T
	members []*member.Member
	c       *clientv3.Client
	bytes   atomic.Int64
}

// output returns the last lines of each member's output.
func (f *filler) output() (last string) {
	for _, m := range f.members {
		last += member.LastLines(m.Output.String(), 5)
	}
	return last
}

func (f *filler) put(key, value string) {
	f.t.Helper()
	if _, err := f.c.Put(member.ContextWithTimeout(f.t, member.RequestTimeout), key, value); err != nil {
		f.t.Fatalf("put %s: %v\n%s", key, err, f.output())
	}
}

// fill puts distinct keys from 16 clients until each has been rejected repeatedly, because real clients may
// keep retrying too.
func (f *filler) fill(round int) {
	f.t.Helper()
	const clients, refusals, valueBytes = 16, 50, 16 << 10
	var writing sync.WaitGroup
	for i := range clients {
		writing.Go(func() {
			r, value := rand.NewChaCha8([32]byte{byte(i), byte(round)}), make([]byte, valueBytes)
			for n, refused := 0, 0; refused < refusals; n++ {
				_, _ = r.Read(value) // Read never fails.
				_, err := f.c.Put(member.ContextWithTimeout(f.t, member.RequestTimeout),
					fmt.Sprintf("fill/%d/%d/%d", i, round, n), string(value))
				switch {
				case err == nil:
					f.bytes.Add(valueBytes)
				case errors.Is(err, rpctypes.ErrNoSpace):
					refused++
				case errors.Is(err, rpctypes.ErrTooManyRequests):
				default:
					f.t.Errorf("put %d of client %d: %v\n%s", n, i, err, f.output())
					return
				}
			}
		})
	}
	writing.Wait()
	if f.t.Failed() {
		f.t.FailNow()
	}
}

// checkNoSpaceMode checks that reads and deletes succeed, and that puts are rejected.
func (f *filler) checkNoSpaceMode() {
	f.t.Helper()
	ctx := member.ContextWithTimeout(f.t, member.RequestTimeout)
	if r, err := f.c.Get(ctx, "first"); err != nil || len(r.Kvs) != 1 {
		f.t.Fatalf("under NOSPACE a read gives %v, %v", r, err)
	}
	if _, err := f.c.Put(ctx, "first", "2"); !errors.Is(err, rpctypes.ErrNoSpace) {
		f.t.Fatalf("under NOSPACE a put gives %v", err)
	}
	if _, err := f.c.Delete(ctx, "deleted"); err != nil {
		f.t.Fatalf("under NOSPACE a delete gives %v", err)
	}
	if _, err := f.c.Put(ctx, "first", "2"); !errors.Is(err, rpctypes.ErrNoSpace) {
		f.t.Fatalf("after one delete a put gives %v", err)
	}
}

// reclaimSpace deletes most keys, compacts, defragments, and disarms the alarm.
func (f *filler) reclaimSpace() {
	f.t.Helper()
	ctx := member.ContextWithTimeout(f.t, 2*member.RequestTimeout)
	for i := range 14 { // 14 of the 16 clients
		if _, err := f.c.Delete(ctx, fmt.Sprintf("fill/%d/", i), clientv3.WithPrefix()); err != nil {
			f.t.Fatalf("delete: %v", err)
		}
	}
	r, err := f.c.Get(ctx, "first")
	if err != nil {
		f.t.Fatal(err)
	}
	if _, err := f.c.Compact(ctx, r.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		f.t.Fatalf("compact: %v", err)
	}
	for _, m := range f.members {
		if _, err := f.c.Defragment(ctx, m.ClientAddr); err != nil {
			f.t.Fatalf("defragment: %v", err)
		}
	}
	if _, err := f.c.AlarmDisarm(ctx, &clientv3.AlarmMember{}); err != nil {
		f.t.Fatalf("disarm: %v", err)
	}
}

// A member that was down during many writes needs space for a snapshot in addition to its own data. If both
// do not fit, the member keeps running and the problem is logged. The member catches up once there is enough
// space.
func TestVolumeTooFullForSnapshot(t *testing.T) {
	t.Parallel()
	members := member.NewCluster(t, member.StorageEngines()[0], 3, "--heartbeat-interval=50", "--election-timeout=500")
	attachVolumes(t, members, 256)
	member.StartAll(members)
	f := filler{t: t, members: members, c: member.Connect(t, members...)}
	f.put("first", "1")
	f.fill(0)
	away := member.AllExcept(members, member.Leader(t, members))[0]
	away.Kill()
	f.members = member.AllExcept(members, away)
	f.c = member.Connect(t, f.members...)
	f.reclaimSpace()
	f.fill(1)
	away.Start()
	member.Eventually(t, member.StartTimeout, func() error {
		if !away.Running() {
			t.Fatalf("the member has stopped:\n%s", member.LastLines(away.Output.String(), 5))
		}
		if !logged("the volume has too little free space for a snapshot", f.members...) {
			return errors.New("nobody says that there is no room")
		}
		return nil
	})
	f.reclaimSpace()
	c := member.Connect(t, away)
	member.Eventually(t, member.StartTimeout, func() error { return linearizableRead(c) })
	f.put("first", "2")
	member.RequireEqualKVHashes(t, members)
}
