package system

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// volume is a dedicated file system for one data directory: an ext4 image on a loop device.
//
// To simulate a power cut, the image is copied after the member's process has exited, while the file system
// is still mounted. The copy has everything that was synced, and lacks data that the kernel had not written
// to the device yet. The copy is then mounted instead, and its journal is replayed, as after a real power
// cut. Only syncs commit the journal (commit=300), and a rename does not imply a sync (noauto_da_alloc). The
// simulator covers devices that tear, reorder or lose acknowledged writes.
type volume struct {
	t            *testing.T
	image, mount string
	mounted      bool
	// frozen is set between freeze and thaw.
	frozen bool
}

// newVolume creates and mounts a volume. It skips the test if it lacks the privileges.
func newVolume(t *testing.T, megabytes int) *volume {
	t.Helper()
	dir := t.TempDir()
	v := &volume{t: t, image: filepath.Join(dir, "image"), mount: filepath.Join(dir, "mount")}
	needRoot(t, "mkfs.ext4", "mount", "umount")
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		t.Skipf("no loop devices: %v", err)
	}
	if err := os.Mkdir(v.mount, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(v.image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(v.image, int64(megabytes)<<20); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "mkfs.ext4", "-q", "-F", "-m", "0", v.image)
	v.mountImage()
	t.Cleanup(v.unmount)
	return v
}

// needRoot skips the test unless it runs as root and the given tools are installed.
func needRoot(t *testing.T, tools ...string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("requires root to mount file systems and create network namespaces")
	}
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(err)
		}
	}
}

func mustRun(t *testing.T, command ...string) {
	t.Helper()
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v: %s", command, err, bytes.TrimSpace(out))
	}
}

func (v *volume) mountImage() {
	v.t.Helper()
	mustRun(v.t, "mount", "-o", "loop,commit=300,noauto_da_alloc", v.image, v.mount)
	v.mounted = true
}

func (v *volume) unmount() {
	if v.mounted {
		v.mounted = false
		mustRun(v.t, "umount", v.mount)
	}
}

// cutPower simulates a power cut. No process may be using the volume.
func (v *volume) cutPower() {
	v.t.Helper()
	after := v.image + ".after"
	mustRun(v.t, "cp", "--sparse=always", v.image, after)
	v.unmount()
	if err := os.Rename(after, v.image); err != nil {
		v.t.Fatal(err)
	}
	v.mountImage()
}

// attachVolumes puts each member's data directory on its own volume.
func attachVolumes(t *testing.T, members []*member.Member, megabytes int) []*volume {
	t.Helper()
	var vs []*volume
	for _, m := range members {
		v := newVolume(t, megabytes)
		m.Dir = filepath.Join(v.mount, "data")
		t.Cleanup(m.Kill) // Kill the member before its volume is unmounted.
		vs = append(vs, v)
	}
	return vs
}

// A simulated power cut keeps only the data that was synced.
func TestVolumeLosesWhatWasNotSynced(t *testing.T) {
	v := newVolume(t, 32)
	for _, sync := range []bool{true, false} {
		f, err := os.Create(filepath.Join(v.mount, fmt.Sprint(sync)))
		if err == nil {
			_, err = f.WriteString("content")
		}
		if err == nil && sync {
			err = f.Sync()
		}
		if err == nil {
			err = f.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	v.cutPower()
	if b, err := os.ReadFile(filepath.Join(v.mount, "true")); err != nil || string(b) != "content" {
		t.Errorf("the synced file has %q, %v", b, err)
	}
	if b, err := os.ReadFile(filepath.Join(v.mount, "false")); err == nil && len(b) > 0 {
		t.Errorf("the file that was not synced has %q", b)
	}
}

// TestFaultsPowerCut repeatedly cuts the power of one member or of all members.
func TestFaultsPowerCut(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.NewCluster(t, engine, 3, faultFlags...)
		volumes := attachVolumes(t, members, 512)
		member.StartAll(members)
		h := startHistory(t, 8, members...)
		cuts := 0
		for cycle := range max(2, *faultCycles/10) {
			h.awaitProgress(50)
			some := members
			if cycle%2 == 0 {
				some = members[cycle/2%3:][:1]
			}
			for _, m := range some {
				m.Kill()
			}
			for i, m := range members {
				if !m.Running() {
					volumes[i].cutPower()
					cuts++
				}
			}
			member.StartAll(members)
			h.nextRound()
		}
		h.awaitProgress(50)
		h.verify(members...)
		member.RequireEqualKVHashes(t, members)
		t.Logf("%s: %d power cuts, %d calls answered, %d of unknown outcome, none lost", engine, cuts, h.acked.Load(), h.unknown.Load())
	})
}

// A full volume stops only its own member, with a clear message. All acknowledged writes are still there once
// space is freed. With large values the WAL runs out of space first, and with small values an engine flush
// does.
func TestFaultsFullVolume(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) { testFullVolume(t, engine, 64<<10) })
	t.Run("flush", func(t *testing.T) {
		t.Parallel()
		testFullVolume(t, member.StorageEngines()[0], 64)
	})
}

func testFullVolume(t *testing.T, engine string, valueBytes int) {
	members := member.NewCluster(t, engine, 3, faultFlags...)
	volumes := attachVolumes(t, members, 256)
	member.StartAll(members)
	h := startHistory(t, 8, members...)
	h.awaitProgress(50)
	full := member.Leader(t, members)
	var v *volume
	for i, m := range members {
		if m == full {
			v = volumes[i]
		}
	}
	ballast := v.fill()
	// Keep writing until the member with the full volume needs more space.
	c := member.Connect(t, member.AllExcept(members, full)...)
	value := string(bytes.Repeat([]byte("x"), valueBytes))
	for i := 0; full.Running(); i++ {
		if _, err := c.Put(member.ContextWithTimeout(t, member.RequestTimeout), fmt.Sprintf("fill/%d", i%8), value); err != nil {
			t.Logf("put %d: %v", i, err)
		}
		if i > 20_000 {
			t.Fatal("a member goes on with a full volume")
		}
	}
	if code := full.WaitForExitCode(member.RequestTimeout); code != exit.DiskFull {
		t.Errorf("exit code %d with a full volume, want %d", code, exit.DiskFull)
	}
	if out := full.Output.String(); !strings.Contains(strings.ToLower(out), "no space left on device") {
		t.Errorf("it does not say why it stopped:\n%s", member.LastLines(out, 5))
	}
	h.awaitProgress(50) // The other members continue.
	// While the volume is full, the member fails to start, and does not report corruption.
	full.Start()
	if code := full.WaitForExitCode(member.RequestTimeout); code != exit.DiskFull {
		t.Errorf("exit code %d at a start without room, want %d:\n%s", code, exit.DiskFull, member.LastLines(full.Output.String(), 5))
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	member.StartAll(members)
	h.nextRound()
	h.awaitProgress(50)
	h.verify(members...)
	member.RequireEqualKVHashes(t, members)
}

// fill fills the volume with a ballast file, and returns its path.
func (v *volume) fill() (ballast string) {
	v.t.Helper()
	ballast = filepath.Join(v.mount, "ballast")
	f, err := os.Create(ballast)
	if err != nil {
		v.t.Fatal(err)
	}
	for buf := make([]byte, 1<<20); len(buf) > 0; {
		if _, err := f.Write(buf); err != nil {
			buf = buf[:len(buf)/2] // Fill the remaining bytes.
		}
	}
	if err := f.Close(); err != nil {
		v.t.Fatal(err)
	}
	return ballast
}
