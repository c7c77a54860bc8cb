package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/raftgroup"
)

// transfer is a snapshot transfer in progress.
type transfer struct {
	from      *groupDriver
	message   *raftpb.Message
	stream    []byte
	truncated bool // the end of the stream is missing
	// waiting is the sender's task, which resumes when the transfer finishes.
	waiting *task
	ended   bool
	err     error
}

// SendSnapshot simulates peer.Transport.SendSnapshot.
func (p simTransport) SendSnapshot(_ context.Context, m *raftpb.Message, write func(io.Writer) error) error {
	g, r := p.g, p.g.r
	w, to := r.w, m.GetTo()
	w.tracef("%s sends snapshot %d to %d", g, m.GetSnapshot().GetMetadata().GetIndex(), to)
	// The state may change before the snapshot is written.
	if err := r.suspend(w.jitter(20 * millisecond)); err != nil {
		return err
	}
	var stream bytes.Buffer
	if err := write(&stream); err != nil {
		return err
	}
	t := &transfer{from: g, message: proto.CloneOf(m), stream: g.omitKeyspaces(stream.Bytes()), waiting: r.fs.task}
	if w.bug == bugNoConfState {
		t.message.Snapshot.Metadata.ConfState = &raftpb.ConfState{}
	}
	if w.isSilent(r.m.id, to) {
		if err := r.suspend(silentTimeout); err != nil {
			return err
		}
	}
	if !r.knowsAddress(to) || w.dropsMessage(r.m.id, to) {
		return errLost
	}
	if !w.healing && w.chance(0.05) {
		t.stream, t.truncated = t.stream[:w.rng.IntN(len(t.stream))], true
	}
	w.after(w.messageLatency()+w.jitter(20*millisecond)+w.net.snapshotDelay, func() {
		target := w.member(to)
		if target == nil || target.process == nil || !w.connected(r.m.id, to) {
			t.finish(errLost)
			return
		}
		at := target.process.group(g.id)
		if at == nil {
			t.finish(errLost)
			return
		}
		at.transfers = append(at.transfers, t)
		at.r.run(func() { at.receive(t) })
	})
	if err := r.suspend(parked); err != nil {
		return err
	}
	return t.err
}

// finish finishes the transfer and notifies the sender.
func (t *transfer) finish(err error) {
	if t.ended {
		return
	}
	t.ended, t.err = true, err
	r := t.from.r
	r.after(r.w.messageLatency(), func() { r.resume(t.waiting) })
}

// abandonTransfers fails the incoming snapshot transfers of a process that has exited.
func (g *groupDriver) abandonTransfers() {
	for _, t := range g.transfers {
		t.finish(errLost)
	}
}

// receive passes a snapshot to the driver. The driver receives one snapshot at a time, so others are queued.
func (g *groupDriver) receive(t *transfer) {
	if g.receiving != nil {
		g.queued = append(g.queued, t)
		return
	}
	r := g.r
	g.receiving = t
	r.spawn(func() {
		err := g.driver.ReceiveSnapshot(context.Background(), t.message, bytes.NewReader(t.stream))
		switch {
		case err == nil, errors.Is(err, raftgroup.ErrSnapshotCorrupt) && t.truncated:
		case r.fs.deadErr != nil, r.fs.fault != nil, r.m.hasBitFlip:
			r.fail(fmt.Errorf("receive a snapshot: %w", err))
			return
		default:
			r.w.failf("member %s does not take a snapshot: %v", g, err)
		}
		t.finish(err)
		g.receiving = nil
		if len(g.queued) > 0 {
			next := g.queued[0]
			g.queued = g.queued[1:]
			r.after(0, func() { g.receive(next) })
		}
	})
}
