package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/store/state"
)

const (
	pathRaft     = "/metastore/v1/raft"
	pathSnapshot = "/metastore/v1/snapshot"
	pathCall     = "/metastore/v1/call/"
	// PathMembers lists the members for a member that wants to join.
	PathMembers = "/members"

	headerCluster = "X-Metastore-Cluster"
	headerFrom    = "X-Metastore-From"
	headerTo      = "X-Metastore-To"
	headerURLs    = "X-Metastore-Peer-Urls"
	// headerGroup has the group that a request is for, in decimal. It is missing for the
	// first group.
	headerGroup  = "X-Metastore-Group"
	upgradeToken = "metastore-raft"

	dialTimeout      = time.Second
	handshakeTimeout = 5 * time.Second
	// lookupTimeout is for finding the addresses of a name. Go waits 5 seconds for a dead name
	// server, once for each search domain, before it asks the next one.
	lookupTimeout = 20 * time.Second
	// snapshotStallTimeout ends a snapshot if no bytes move for that long, or if the peer's
	// kernel does not answer for that long. After the last byte, the peer may need much longer
	// to store the snapshot.
	snapshotStallTimeout = 10 * time.Second
	// maxCallBytes bounds a forwarded request and its answer.
	maxCallBytes = 1 << 20
	// maxIdleCalls is how many connections to a peer wait for the next forwarded requests. A
	// follower forwards the keep-alives of leases, hundreds at a time.
	maxIdleCalls = 1024
	// maxAnnouncementBytes bounds the raft message that comes before a snapshot.
	maxAnnouncementBytes = 1 << 20
)

var (
	// ErrUnknownPeer: this member does not know the other one.
	ErrUnknownPeer = errors.New("peer: unknown member")
	// ErrRemoved: the peers say that this member was removed from the cluster.
	ErrRemoved = errors.New("peer: this member has been removed from the cluster")
	// ErrForeign: the peer belongs to another cluster or is another member.
	ErrForeign = errors.New("peer: another member or another cluster answers at this URL")
)

// GroupHandler receives what peers send to a group: a host.Host. Its methods run
// concurrently.
type GroupHandler interface {
	// Receive receives a message. It must not block.
	Receive(m *raftpb.Message)
	// ReceiveSnapshot reads a snapshot to its end; m is its MsgSnap.
	ReceiveSnapshot(ctx context.Context, m *raftpb.Message, r io.Reader) error
	// Call answers a request that a peer forwards.
	Call(ctx context.Context, kind string, body []byte) ([]byte, error)
	// Unreachable tells that a message of this group to a peer was dropped.
	Unreachable(id uint64)
	// Unsent returns a forwarded proposal that was not sent. Raft does not send it
	// again by itself.
	Unsent(m *raftpb.Message)
}

// Handler receives what peers send: a host.Groups. Its methods run concurrently.
type Handler interface {
	// Group returns the handler of a group; nil: this member does not have the group yet.
	Group(id state.GroupID) GroupHandler
	// Unreachable tells that messages of any group to a peer may be lost, since the connection
	// to it has ended.
	Unreachable(id uint64)
	// Disconnected tells that the connection to a peer has ended. Messages that were on
	// their way over it may be lost.
	Disconnected(id uint64)
	// Arriving tells that a part of a large message of a peer has arrived. Its other messages
	// wait behind that one. It is called again while the parts keep coming.
	Arriving(id uint64)
	// ProcessEnded tells that a peer's process has ended. All messages that came from it
	// were passed to Receive before.
	ProcessEnded(id uint64)
	// Refuses tells whether to refuse a member's requests, and tell it that it was
	// removed.
	Refuses(id uint64) bool
	// Level is the level that the cluster uses. Members that do not know it are refused.
	Level() state.Level
	// RemovedByPeers tells that, according to a peer, this member was removed.
	RemovedByPeers()
	// LearnURLs tells the peer URLs of a peer that has sent a request. They may be empty if the
	// request was refused because the peer's version is too old.
	LearnURLs(id uint64, urls []string)
}

// Config configures a transport.
type Config struct {
	ID, ClusterID uint64
	// URLs are this member's peer URLs. Each request tells them to the peer, which may
	// have been away when this member joined.
	URLs    []string
	Dialer  Dialer
	Handler Handler
	Logger  *slog.Logger
	// Observer is told what passes; nil: none.
	Observer Observer
	// OnOtherData is called for each request that is addressed to this member and rejected only
	// because its sender started from other data, see SameBootstrap. It may be nil.
	OnOtherData func(from uint64, urls []string)
}

// Transport is one member's connections to all others. All groups use the same ones: its
// own methods are for the first group, and In is for the others.
type Transport struct {
	c      Config
	client *http.Client
	ctx    context.Context
	cancel context.CancelFunc
	// handOver is handOverTimeout, or longer in a test.
	handOver time.Duration

	mu sync.Mutex
	// peers has the senders to the other members, by ID.
	peers map[uint64]*sender
	// accepted has the connections that peers made to send messages, with the peers' IDs.
	accepted map[net.Conn]uint64
	streams  sync.WaitGroup
	closed   bool
}

// New returns a transport without peers.
func New(c Config) *Transport {
	if c.Observer == nil {
		c.Observer = unobserved{}
	}
	ctx, cancel := context.WithCancel(context.Background())
	t := &Transport{c: c, ctx: ctx, cancel: cancel, handOver: handOverTimeout, peers: map[uint64]*sender{}, accepted: map[net.Conn]uint64{}}
	t.client = &http.Client{Transport: c.Dialer.httpTransport(c.Dialer.withStalls(snapshotStallTimeout))}
	return t
}

// SetPeers sets the peers and their URLs, by member ID. An entry for this member is
// ignored.
func (t *Transport) SetPeers(urls map[uint64][]string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	for id, s := range t.peers {
		switch want, ok := urls[id]; {
		case !ok:
			delete(t.peers, id)
			s.stop()
		case !slices.Equal(want, s.urls):
			t.peers[id] = startSender(t, id, slices.Clone(want), s)
		}
	}
	for id, u := range urls {
		if id != t.c.ID && t.peers[id] == nil {
			t.peers[id] = startSender(t, id, slices.Clone(u), nil)
		}
	}
}

// Send queues messages. If there is no room for one, it is dropped and reported to the
// handler.
func (t *Transport) Send(messages []*raftpb.Message) { t.In(state.FirstGroup).Send(messages) }

// Connected returns since when a member is connected; the zero time: it is not.
func (t *Transport) Connected(id uint64) time.Time {
	if s := t.peer(id); s != nil {
		return s.connectedSince()
	}
	return time.Time{}
}

func (t *Transport) peer(id uint64) *sender {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peers[id]
}

// Call sends a request to another member and returns its answer.
func (t *Transport) Call(ctx context.Context, to uint64, kind string, body []byte) ([]byte, error) {
	return t.In(state.FirstGroup).Call(ctx, to, kind, body)
}

func (g Group) post(ctx context.Context, to uint64, path string, body io.Reader) ([]byte, error) {
	t := g.Transport
	s := t.peer(to)
	if s == nil {
		return nil, fmt.Errorf("%w %x", ErrUnknownPeer, to)
	}
	client, base, err := t.c.Dialer.clientFor(t.client, s.url())
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, base.String()+path, body)
	if err != nil {
		return nil, err
	}
	t.identify(req, to)
	if g.id != state.FirstGroup {
		req.Header.Set(headerGroup, strconv.FormatUint(uint64(g.id), 10))
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }() // the status decided already
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxCallBytes))
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, &CallError{Status: resp.StatusCode, Text: string(answer)}
	}
	return answer, nil
}

// CallError is the error of a peer that refused a request.
type CallError struct {
	Status int
	Text   string
}

func (e *CallError) Error() string {
	return fmt.Sprintf("peer: %s: %s", http.StatusText(e.Status), e.Text)
}

// identify sets the headers that each request to a peer has.
func (t *Transport) identify(req *http.Request, to uint64) {
	req.Header.Set(headerCluster, strconv.FormatUint(t.c.ClusterID, 16))
	req.Header.Set(headerFrom, strconv.FormatUint(t.c.ID, 16))
	req.Header.Set(headerTo, strconv.FormatUint(to, 16))
	req.Header.Set(headerURLs, strings.Join(t.c.URLs, ","))
	tellLevel(req)
}

// Close ends every connection and waits for its goroutines.
func (t *Transport) Close() {
	t.cancel()
	t.mu.Lock()
	t.closed = true
	senders := make([]*sender, 0, len(t.peers))
	for _, s := range t.peers {
		senders = append(senders, s)
	}
	clear(t.peers)
	for c := range t.accepted {
		_ = c.Close() // its reader ends with the error
	}
	t.mu.Unlock()
	for _, s := range senders {
		s.stop()
		<-s.done
	}
	t.streams.Wait()
	t.client.CloseIdleConnections()
}
