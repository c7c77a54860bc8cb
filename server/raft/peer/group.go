package peer

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strconv"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/store/state"
)

// Group is the transport for one group.
type Group struct {
	*Transport
	id state.GroupID
}

// In returns the transport for a group.
func (t *Transport) In(id state.GroupID) Group { return Group{t, id} }

// message is a raft message with its group.
type message struct {
	group state.GroupID
	*raftpb.Message
}

// Send queues messages. If there is no room for one, it is dropped and reported to the
// handler.
func (g Group) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		if s := g.peer(m.GetTo()); s != nil {
			s.send(message{g.id, m})
		}
	}
}

// Call sends a request to another member and returns its answer.
func (g Group) Call(ctx context.Context, to uint64, kind string, body []byte) ([]byte, error) {
	return g.post(ctx, to, pathCall+kind, bytes.NewReader(body))
}

// SendSnapshot sends a snapshot, and returns once the peer has stored it. m is its
// MsgSnap.
func (g Group) SendSnapshot(ctx context.Context, m *raftpb.Message, write func(io.Writer) error) error {
	ended := g.c.Observer.Peer(m.GetTo()).SendsSnapshot()
	err := g.sendSnapshot(ctx, m, write)
	ended(err)
	return err
}

// groupOf returns the handler of the group that a request is for. If there is none, it
// answers the request.
func (t *Transport) groupOf(w http.ResponseWriter, r *http.Request) GroupHandler {
	id := uint64(state.FirstGroup)
	if text := r.Header.Get(headerGroup); text != "" {
		var err error
		if id, err = strconv.ParseUint(text, 10, 32); err != nil {
			http.Error(w, headerGroup+" must be a number", http.StatusBadRequest)
			return nil
		}
	}
	g := t.c.Handler.Group(state.GroupID(id))
	if g == nil {
		http.Error(w, "this member does not have the group yet", http.StatusServiceUnavailable)
	}
	return g
}
