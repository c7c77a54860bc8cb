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
	pathRaftStream = "/metastore/v1/raft"
	pathSnapshot   = "/metastore/v1/snapshot"
	pathPeerCall   = "/metastore/v1/call/"
	// PathMembers serves ClusterInfo to members, and etcd's member list to other clients; see IsFromMember.
	PathMembers = "/members"

	headerClusterID    = "X-Metastore-Cluster"
	headerFromMemberID = "X-Metastore-From"
	headerToMemberID   = "X-Metastore-To"
	headerPeerURLs     = "X-Metastore-Peer-Urls"
	// headerElectionTimeout carries the sender's election timeout, in decimal milliseconds.
	headerElectionTimeout = "X-Metastore-Election-Timeout"
	// headerGroupID carries the ID of the Raft group that a request is addressed to, in decimal. It is
	// omitted for state.FirstGroup.
	headerGroupID       = "X-Metastore-Group"
	httpUpgradeProtocol = "metastore-raft"

	dialTimeout      = time.Second
	handshakeTimeout = 5 * time.Second
	// dnsLookupTimeout limits a DNS lookup. It is long because Go waits 5 seconds per search domain for an
	// unresponsive name server before it tries the next server.
	dnsLookupTimeout = 20 * time.Second
	// snapshotStallTimeout is how long a snapshot transfer may make no progress, or go without TCP
	// acknowledgments, before it is aborted. It does not limit the time that the peer takes to store the
	// snapshot after the last byte.
	snapshotStallTimeout = 10 * time.Second
	// maxPeerCallBodyBytes limits the size of a forwarded request and of its response.
	maxPeerCallBodyBytes = 1 << 20
	// maxIdleConnsPerPeer limits the idle connections that are kept for forwarded requests. A follower may forward
	// hundreds of LeaseTimeToLive requests concurrently, and as many renewals to a leader that knows no batches.
	maxIdleConnsPerPeer = 1024
	// maxSnapshotHeaderBytes limits the Raft message that precedes a snapshot.
	maxSnapshotHeaderBytes = 1 << 20
)

var (
	// ErrUnknownPeer means that this member has no URLs for the other member.
	ErrUnknownPeer = errors.New("peer: unknown member")
	// ErrRemoved means that a peer reports that this member was removed from the cluster.
	ErrRemoved = errors.New("peer: this member has been removed from the cluster")
	// ErrIDMismatch means that the member at a peer URL has a different member ID or cluster ID than
	// expected.
	ErrIDMismatch = errors.New("peer: a different member or cluster responds at this URL")
)

// GroupHandler receives what peers send to one Raft group. *driver.Driver implements it. Its methods are
// called concurrently.
type GroupHandler interface {
	// ReceiveMessage handles a Raft message. It must not block.
	ReceiveMessage(m *raftpb.Message)
	// ReceiveSnapshot reads a whole snapshot from r. m is the Raft MsgSnap that describes it.
	ReceiveSnapshot(ctx context.Context, m *raftpb.Message, r io.Reader) error
	// ServeCall serves a request that a peer has forwarded.
	ServeCall(ctx context.Context, kind string, body []byte) ([]byte, error)
	// ReportUnreachable is called when one of this group's messages to peer id was dropped.
	ReportUnreachable(id uint64)
	// HandleUnsentProposal is called with a proposal that could not be forwarded to the leader. The handler
	// must retry it, because Raft does not resend proposals.
	HandleUnsentProposal(m *raftpb.Message)
}

// Handler receives the transport's events that concern all groups, and looks up the handler of each group.
// Its methods are called concurrently.
type Handler interface {
	// GroupHandler returns the handler of a group, or nil if this member has not opened the group yet.
	GroupHandler(id state.GroupID) GroupHandler
	// ReportUnreachable is called when the connection to peer id has closed, so that messages of all groups
	// may have been lost.
	ReportUnreachable(id uint64)
	// HandleDisconnect is called when the connection to a peer closes. Messages in flight may be lost.
	HandleDisconnect(id uint64)
	// HandlePartialMessage is called periodically while a large message from a peer is arriving. It shows
	// that the peer is alive, although its heartbeats are stuck behind that message.
	HandlePartialMessage(id uint64)
	// HandlePeerExit is called when a peer's process has exited. All messages from that peer have already been
	// passed to ReceiveMessage.
	HandlePeerExit(id uint64)
	// ShouldRejectRemovedMember reports whether to reject a member's requests and tell it that it was removed.
	ShouldRejectRemovedMember(id uint64) bool
	// FeatureLevel returns the cluster's feature level. Members that do not support it are rejected.
	FeatureLevel() state.FeatureLevel
	// HandleOwnRemoval is called when a peer reports that this member was removed.
	HandleOwnRemoval()
	// RecordPeerURLs is called with the peer URLs that a peer advertised in a request. They may be empty if the
	// request was rejected because the peer's version is too old.
	RecordPeerURLs(id uint64, urls []string)
}

// Config configures a transport.
type Config struct {
	ID, ClusterID uint64
	// AdvertisedPeerURLs are this member's peer URLs. They are sent with every request, because a peer that
	// was down when this member joined does not know them yet and could not respond.
	AdvertisedPeerURLs []string
	Dialer             Dialer
	Handler            Handler
	Logger             *slog.Logger
	// Observer is optional.
	Observer Observer
	// ElectionTimeout is this member's, and OnElectionTimeout gets that of each peer that connects. Both are optional.
	ElectionTimeout   time.Duration
	OnElectionTimeout func(id uint64, timeout time.Duration)
	// OnOtherCluster is called about once per second for each member of another cluster that keeps sending requests.
	// It may be nil, and must not block.
	OnOtherCluster func(OtherClusterRequest)
}

// Transport manages a member's connections to its peers, which all Raft groups share. Its Send, SendSnapshot
// and Call methods act for state.FirstGroup; use ForGroup for the other groups.
type Transport struct {
	cfg        Config
	httpClient *http.Client
	ctx        context.Context
	cancel     context.CancelFunc
	// urlSwitchTimeout is initialized from the constant urlSwitchTimeout. It is a field so that tests can
	// change it.
	urlSwitchTimeout time.Duration

	otherClusterLogs, otherClusterReports senderLimiter

	mu              sync.Mutex
	sendersByPeerID map[uint64]*streamSender
	// peerIDByInboundConn maps each incoming Raft connection to the member ID of the peer that opened it.
	peerIDByInboundConn map[net.Conn]uint64
	inboundStreamWG     sync.WaitGroup
	closed              bool
}

// New returns a transport without peers.
func New(c Config) *Transport {
	if c.Observer == nil {
		c.Observer = nopObserver{}
	}
	ctx, cancel := context.WithCancel(context.Background())
	t := &Transport{
		cfg: c, ctx: ctx, cancel: cancel, urlSwitchTimeout: urlSwitchTimeout,
		sendersByPeerID: map[uint64]*streamSender{}, peerIDByInboundConn: map[net.Conn]uint64{},
	}
	t.httpClient = &http.Client{Transport: c.Dialer.newHTTPTransport(c.Dialer.newStallDetectingDialFunc(snapshotStallTimeout))}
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
	for id, s := range t.sendersByPeerID {
		switch want, ok := urls[id]; {
		case !ok:
			delete(t.sendersByPeerID, id)
			s.stop()
		case !slices.Equal(want, s.peerURLs):
			t.sendersByPeerID[id] = startStreamSender(t, id, slices.Clone(want), s)
		}
	}
	for id, u := range urls {
		if id != t.cfg.ID && t.sendersByPeerID[id] == nil {
			t.sendersByPeerID[id] = startStreamSender(t, id, slices.Clone(u), nil)
		}
	}
}

// Send queues messages without blocking. A message that cannot be queued is dropped and reported to the
// handler.
func (t *Transport) Send(messages []*raftpb.Message) { t.ForGroup(state.FirstGroup).Send(messages) }

// ConnectedSince returns when the connection to a member was established, or the zero time if there is none.
func (t *Transport) ConnectedSince(id uint64) time.Time {
	if s := t.senderForPeer(id); s != nil {
		return s.connectedSince()
	}
	return time.Time{}
}

func (t *Transport) senderForPeer(id uint64) *streamSender {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sendersByPeerID[id]
}

// Call sends a request to another member and returns its response.
func (t *Transport) Call(ctx context.Context, to uint64, kind string, body []byte) ([]byte, error) {
	return t.ForGroup(state.FirstGroup).Call(ctx, to, kind, body)
}

func (g GroupTransport) postToPeer(ctx context.Context, to uint64, path string, body io.Reader) ([]byte, error) {
	t := g.Transport
	s := t.senderForPeer(to)
	if s == nil {
		return nil, fmt.Errorf("%w %x", ErrUnknownPeer, to)
	}
	client, base, err := t.cfg.Dialer.httpClientForURL(t.httpClient, s.currentURL())
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, base.String()+path, body)
	if err != nil {
		return nil, err
	}
	t.setPeerHeaders(req, to)
	if g.groupID != state.FirstGroup {
		req.Header.Set(headerGroupID, strconv.FormatUint(uint64(g.groupID), 10))
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }() // a Close error cannot change the result of the request
	response, err := io.ReadAll(io.LimitReader(resp.Body, maxPeerCallBodyBytes))
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, &CallError{StatusCode: resp.StatusCode, Message: string(response)}
	}
	return response, nil
}

// CallError is a peer's error response to a request.
type CallError struct {
	StatusCode int
	Message    string
}

func (e *CallError) Error() string {
	return fmt.Sprintf("peer: %s: %s", http.StatusText(e.StatusCode), e.Message)
}

// setPeerHeaders sets the headers that every request to a peer carries.
func (t *Transport) setPeerHeaders(req *http.Request, to uint64) {
	req.Header.Set(headerClusterID, strconv.FormatUint(t.cfg.ClusterID, 16))
	req.Header.Set(headerFromMemberID, strconv.FormatUint(t.cfg.ID, 16))
	req.Header.Set(headerToMemberID, strconv.FormatUint(to, 16))
	req.Header.Set(headerPeerURLs, strings.Join(t.cfg.AdvertisedPeerURLs, ","))
	req.Header.Set(headerElectionTimeout, strconv.FormatInt(t.cfg.ElectionTimeout.Milliseconds(), 10))
	setFeatureLevelHeader(req)
}

// Close closes all connections and waits for their goroutines to exit.
func (t *Transport) Close() {
	t.cancel()
	t.mu.Lock()
	t.closed = true
	senders := make([]*streamSender, 0, len(t.sendersByPeerID))
	for _, s := range t.sendersByPeerID {
		senders = append(senders, s)
	}
	clear(t.sendersByPeerID)
	for c := range t.peerIDByInboundConn {
		_ = c.Close() // closing the connection stops the goroutine that reads from it
	}
	t.mu.Unlock()
	for _, s := range senders {
		s.stop()
		<-s.doneCh
	}
	t.inboundStreamWG.Wait()
	t.httpClient.CloseIdleConnections()
}
