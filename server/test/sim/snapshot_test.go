package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/replica"
)

// transfer is a snapshot transfer in progress.
type transfer struct {
	from    *groupHost
	message *raftpb.Message
	stream  []byte
	cutOff  bool // the end of the stream is missing
	// waiting is the sender's task, which resumes when the transfer finishes.
	waiting *task
	ended   bool
	err     error
}

// SendSnapshot simulates peer.Transport.SendSnapshot.
func (p hostPeers) SendSnapshot(_ context.Context, m *raftpb.Message, write func(io.Writer) error) error {
	g, r := p.g, p.g.r
	w, to := r.w, m.GetTo()
	w.tracef("%s sends snapshot %d to %d", g, m.GetSnapshot().GetMetadata().GetIndex(), to)
	// The state may change before the snapshot is written.
	if err := r.suspend(w.about(20 * millisecond)); err != nil {
		return err
	}
	var stream bytes.Buffer
	if err := write(&stream); err != nil {
		return err
	}
	t := &transfer{from: g, message: proto.CloneOf(m), stream: g.withoutKeyspaces(stream.Bytes()), waiting: r.fs.task}
	if w.planted == plantNoConf {
		t.message.Snapshot.Metadata.ConfState = &raftpb.ConfState{}
	}
	if w.isSilent(r.m.id, to) {
		if err := r.suspend(silentTimeout); err != nil {
			return err
		}
	}
	if !r.reaches(to) || w.lost(r.m.id, to) {
		return errLost
	}
	if !w.calm && w.chance(0.05) {
		t.stream, t.cutOff = t.stream[:w.rng.IntN(len(t.stream))], true
	}
	w.after(w.travelTime()+w.about(20*millisecond)+w.net.snapshotTime, func() {
		target := w.member(to)
		if target == nil || target.process == nil || !w.connected(r.m.id, to) {
			t.end(errLost)
			return
		}
		at := target.process.in(g.id)
		if at == nil {
			t.end(errLost)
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
func (t *transfer) end(err error) {
	if t.ended {
		return
	}
	t.ended, t.err = true, err
	r := t.from.r
	r.after(r.w.travelTime(), func() { r.goOn(t.waiting) })
}

// abandonTransfers fails the incoming snapshot transfers of a process that has exited.
func (g *groupHost) abandonTransfers() {
	for _, t := range g.transfers {
		t.end(errLost)
	}
}

// receive passes a snapshot to the driver. The driver receives one snapshot at a time, so others are queued.
func (g *groupHost) receive(t *transfer) {
	if g.receiving != nil {
		g.queued = append(g.queued, t)
		return
	}
	r := g.r
	g.receiving = t
	r.spawn(func() {
		err := g.host.ReceiveSnapshot(context.Background(), t.message, bytes.NewReader(t.stream))
		switch {
		case err == nil, errors.Is(err, replica.ErrSnapshotCorrupt) && t.cutOff:
		case r.fs.dead != nil, r.fs.fault != nil, r.m.rotten:
			r.fail(fmt.Errorf("receive a snapshot: %w", err))
			return
		default:
			r.w.failf("member %s does not take a snapshot: %v", g, err)
		}
		t.end(err)
		g.receiving = nil
		if len(g.queued) > 0 {
			next := g.queued[0]
			g.queued = g.queued[1:]
			r.after(0, func() { g.receive(next) })
		}
	})
}
