package pitr

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"metastore.io/metastore/server/backup/codec"
	"metastore.io/metastore/server/store/changefeed"
)

const (
	// A pack is stored when it has packSegments segments or packBytes, or gets a segment of
	// largeSegmentBytes, which is worth a request of its own and is not uploaded twice. Even with one
	// segment per second, a day then has fewer than 600 small objects.
	packSegments, packBytes, largeSegmentBytes = 256, 4 << 20, 1 << 20
	// bytesPerCheckpoint is how many bytes of segments lie between two checkpoints, per keyspace. A
	// checkpoint lists all keyspaces with about 100 bytes each. So checkpoints add at most a fixed share
	// to the archive, however many keyspaces are idle.
	bytesPerCheckpoint = 1600
	// maxReplaced is how many packs can wait for the deletion of the objects that they have replaced.
	// The objects of further ones stay until their round expires.
	maxReplaced = 16
)

// pack collects the recent segments until one object replaces them.
type pack struct {
	// segment describes them all together; zero if there are none.
	segment
	encoded [][]byte
	bytes   int
	// own are the objects that this process has stored. Those of an earlier process stay until their
	// round expires, since that process may still be running and need them.
	own []segment
}

func (p pack) with(s segment, encoded []byte) pack {
	p.segment, p.encoded, p.bytes = p.extend(s), append(p.encoded, encoded), p.bytes+len(encoded)
	return p
}

// storedRound is what the pruning goroutine knows of the round that the archiver writes.
type storedRound struct {
	// dir is empty until the first pack is stored.
	dir            roundDir
	packs          []segment
	archivedMillis int64
	// lost means that one of the packs is gone.
	lost bool
}

func (f *Archiver) currentRound() storedRound {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.round
}

func (f *Archiver) changeRound(change func(*storedRound)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.round)
}

func (f *Archiver) markLost(dir roundDir) {
	f.changeRound(func(r *storedRound) { r.lost = r.lost || r.dir == dir })
}

// leaveRound ends the current round, and reports whether it was lost.
func (f *Archiver) leaveRound() (lost bool) {
	f.changeRound(func(r *storedRound) { lost, *r = r.lost, storedRound{} })
	return lost
}

// appendCheckpoint appends a checkpoint to the empty records of the open segment, if one is due.
func (f *Archiver) appendCheckpoint(records []byte, at time.Time) ([]byte, error) {
	f.open.checkpoint = false
	if !f.open.full && (f.pack.id != 0 || f.sinceCheckpointBytes < bytesPerCheckpoint*f.cursor.Len()) {
		return records, nil
	}
	checkpoint := f.cursor.Checkpoint()
	if checkpoint == nil {
		return records, nil
	}
	f.open.checkpoint = true
	return appendRecord(records, at, checkpoint)
}

// store stores the open segment, if it has records. Each attempt has the same name and the same records.
func (f *Archiver) store(ctx context.Context) error {
	if len(f.records) == 0 {
		return nil
	}
	for f.open.id == 0 || f.open.id == fenceID {
		f.open.id = rand.Uint64()
	}
	encoded, err := encodeSegment(f.header(), f.records, f.o.Recipients)
	if err != nil {
		return err
	}
	s, p := f.open, f.pack.with(f.open, encoded)
	if s.full || s.whole || len(f.records) >= segmentBytes || len(encoded) >= largeSegmentBytes || len(p.encoded) >= f.packSegments || p.bytes >= packBytes {
		err = f.putPack(ctx, p)
	} else {
		s.dir = f.currentRound().dir.recent(p.parent)
		if err = f.put(ctx, s, encoded); err == nil {
			f.pack, f.pack.own = p, append(p.own, s)
		}
	}
	if err != nil {
		return err
	}
	f.countStored(s, len(encoded))
	f.changeRound(func(r *storedRound) { r.archivedMillis = f.ArchivedMillis })
	if s.whole {
		f.o.Logger.Info("base snapshot complete: a copy of all keys is stored", "keyspaces", f.cursor.Len(), "bytes", f.CopyBytes)
	}
	if s.full || s.whole {
		select {
		case f.pruneNow <- struct{}{}:
		default:
		}
	}
	f.open, f.records, f.changed = segment{parent: s.id}, f.records[:0], map[uint32]bool{}
	f.publish()
	return nil
}

func (f *Archiver) countStored(s segment, bytes int) {
	if f.sinceCheckpointBytes += bytes; s.checkpoint || s.full {
		f.sinceCheckpointBytes = 0
	}
}

// storePack replaces the recent segments by a pack, if there are any.
func (f *Archiver) storePack(ctx context.Context) error {
	if f.pack.id == 0 {
		return nil
	}
	return f.putPack(ctx, f.pack)
}

func (f *Archiver) putPack(ctx context.Context, p pack) error {
	dir := f.currentRound().dir
	if p.full {
		dir = newRoundDir(f.ArchivedMillis, p.segment)
	}
	p.dir = dir.packs()
	if err := f.put(ctx, p.segment, p.encoded...); err != nil {
		return err
	}
	f.changeRound(func(r *storedRound) { r.dir, r.packs = dir, append(r.packs, p.segment) })
	if f.pack = (pack{}); len(p.own) > 0 {
		select {
		case f.replaced <- p.own:
		default:
		}
	}
	return nil
}

func (f *Archiver) put(ctx context.Context, object segment, encoded ...[]byte) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	b := encodeObject(encoded...)
	if err := f.archive.Store.Put(ctx, object.in(f.archive.Name), bytes.NewReader(b), int64(len(b))); err != nil {
		return err
	}
	f.o.Logger.Debug("stored", "object", object.in(f.archive.Name), "bytes", len(b))
	return nil
}

// header returns the header of the open segment.
func (f *Archiver) header() *segmentHeader {
	f.ClusterID = f.cursor.ClusterID
	h := &segmentHeader{
		File: f.open.file(), Compression: f.o.Compression, Recipients: f.recipients(),
		Delta: !f.open.full && !f.open.checkpoint, progress: f.progress,
	}
	if len(f.o.Recipients) > 0 {
		h.Encryption = codec.Age
	}
	add := func(k *changefeed.Keyspace) {
		p := k.Position
		h.Positions = append(h.Positions, position{Origin: p.Origin, ID: p.Id, Revision: p.Revision, Sub: p.Sub, Sum: p.Sum, Copying: p.Copying, Whole: k.Whole})
	}
	if !h.Delta {
		for _, k := range f.cursor.Keyspaces() {
			add(k)
		}
		return h
	}
	for _, origin := range slices.Sorted(maps.Keys(f.changed)) {
		if k := f.cursor.Get(origin); k != nil {
			add(k)
		} else {
			h.Deleted = append(h.Deleted, origin)
		}
	}
	return h
}

// recipients returns segmentHeader.Recipients.
func (f *Archiver) recipients() string {
	if len(f.o.Recipients) == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Append(nil, f.o.Recipients))
	return hex.EncodeToString(sum[:8])
}
