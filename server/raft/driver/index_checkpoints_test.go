package driver

import (
	"errors"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A running member writes index checkpoints that are consistent with its rows.
func TestImagesOfARunningMember(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1)
	h.c.MinImageKeys = 1
	h.Start(&nobody{}, nil)
	for i := 0; ; i++ {
		if _, _, err := h.Propose(t.Context(), put(t, fmt.Sprint(i%40))); err != nil {
			t.Fatal(err)
		}
		if i%40 != 0 {
			continue
		}
		image, err := h.c.Engines.OpenImage()
		if err != nil || i > 100_000 {
			t.Fatalf("no image after %d puts: %v", i, err)
		}
		if image == nil {
			time.Sleep(time.Millisecond)
			continue
		}
		h.Close()
		if err := h.machine.Load().CheckImage(image); err != nil {
			t.Error(err)
		}
		if err := image.Close(); err != nil {
			t.Error(err)
		}
		return
	}
}

// newDriverWithCheckpoints returns a stopped driver with a few keys that writes a checkpoint at every flush.
// flush flushes it, and reports whether a checkpoint exists.
func newHostWithImages(t *testing.T, d *memdisk.FS) (h *Host, flush func() (hasImage bool)) {
	t.Helper()
	h = newHost(t, d, 1, 1)
	h.Start(&nobody{}, nil)
	for i := range 10 {
		if r, _, err := h.Propose(t.Context(), put(t, fmt.Sprint(i))); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	h.Close()
	h.c.MinImageKeys = 1
	flush = func() bool {
		t.Helper()
		h.images.next = time.Time{} // skip the cooldown
		if err := h.flush(); err != nil {
			t.Fatal(err)
		}
		return hasImage(t, h)
	}
	if !flush() {
		t.Fatal("a flush writes no image, so that this tests nothing")
	}
	return h, flush
}

func hasImage(t *testing.T, h *Host) bool {
	t.Helper()
	image, err := h.c.Engines.OpenImage()
	if err != nil {
		t.Fatal(err)
	}
	return image != nil && image.Close() == nil
}

// A member without space for checkpoints removes the last one before it flushes, and writes a new one as soon
// as there is space.
func TestImageIsRemovedForRoom(t *testing.T) {
	h, flush := newHostWithImages(t, memdisk.New(1))
	for _, hasRoom := range []bool{false, false, true} {
		h.c.Engines.HasImageRoom = func() bool { return hasRoom }
		if got := flush(); got != hasRoom {
			t.Errorf("there is an image: %v; there is room for it: %v", got, hasRoom)
		}
	}
}

// An incoming snapshot gets the space of the checkpoint that it makes obsolete. If the snapshot is not
// installed, the next flush writes a new checkpoint.
func TestImageIsRemovedForASnapshot(t *testing.T) {
	h, flush := newHostWithImages(t, memdisk.New(1))
	h.bigWrites.check = func(int64) error {
		if hasImage(t, h) {
			return errors.New("full")
		}
		return nil
	}
	imp, err := h.importSnapshot(snapshotFor(t, h))
	if err != nil {
		t.Fatal(err)
	}
	if err := imp.Abandon(); err != nil {
		t.Fatal(err)
	}
	h.endSnapshot(imp.bigBytes)
	if !flush() {
		t.Error("a snapshot was not installed, and there is no other image")
	}
}

// If a checkpoint cannot be written, the previous one is kept, unless a compaction has invalidated it: the
// new checkpoint may need its space.
func TestUselessImageIsRemoved(t *testing.T) {
	d := memdisk.New(1)
	h, flush := newHostWithImages(t, d)
	failedImage := func() (hasImage bool) {
		t.Helper()
		h.images.machine = nil // make a new checkpoint due
		d.FailSync(0)
		return flush()
	}
	if !failedImage() {
		t.Error("the last image is gone although it is of use")
	}
	m := h.Machine()
	body, err := proto.Marshal(&pb.CompactionRequest{Revision: 3})
	if err != nil {
		t.Fatal(err)
	}
	index, term := m.Applied()
	if _, err := m.Apply([]state.Entry{{Index: index + 1, Term: term, Commands: []state.Command{{Kind: state.KindCompact, Body: body}}}}); err != nil {
		t.Fatal(err)
	}
	for !m.Settled() {
		if _, err := m.Step(1000, nil); err != nil {
			t.Fatal(err)
		}
	}
	if failedImage() {
		t.Error("the last image is useless, and still takes room")
	}
	if !flush() {
		t.Error("no image is written after the compaction")
	}
}
