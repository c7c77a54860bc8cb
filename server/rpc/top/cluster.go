package top

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

const (
	defaultMillis, minMillis, maxMillis = 2000, 100, 30_000
	defaultLimit, maxLimit              = 10, 100
	// peerTimeout is how long a peer may take to respond after its sample has ended.
	peerTimeout = 2 * time.Second
	// maxPeerRows limits each table that is sent to a peer, so that the response fits into 1 MiB.
	maxPeerRows = 512
	// A key or prefix needs minPrefixShare of the load for a row, so that a few keys that happen to be slightly busier
	// than their neighbors do not fill the table. Clients and keyspaces need only minShare.
	minPrefixShare = 0.02
	minShare       = 0.00001
)

// ErrOlderVersion is the error for a peer that does not know the request.
var ErrOlderVersion = errors.New("it runs an older version of MetaStore")

// peerRequest asks a peer for a sample, to which it responds with its tables. Both are encoded with encoding/gob,
// which unlike JSON preserves binary keys. Their field names must not change.
type peerRequest struct {
	Keyspace string
	Duration time.Duration
}

// Cluster says whom Collector.SampleCluster asks.
type Cluster struct {
	Members []state.Member
	LocalID uint64
	// CallPeer passes a request to another member's Collector.ServePeer. It is called concurrently.
	CallPeer func(ctx context.Context, id uint64, request []byte) ([]byte, error)
}

// SampleCluster samples all members. If keyspace is not empty, it covers only that tenant, and hides the peers'
// errors, which contain their addresses. It returns gRPC status errors.
func (c *Collector) SampleCluster(
	ctx context.Context, cluster Cluster, keyspace string, r *metastorepb.TopRequest,
) (*metastorepb.TopResponse, error) {
	millis := cmp.Or(r.DurationMillis, defaultMillis)
	limit := int(cmp.Or(r.Limit, defaultLimit))
	if millis < minMillis || millis > maxMillis {
		return nil, status.Errorf(codes.InvalidArgument, "the duration is %d ms; it must be from %d to %d ms",
			millis, minMillis, maxMillis)
	}
	if limit < 1 || limit > maxLimit {
		return nil, status.Errorf(codes.InvalidArgument, "the limit is %d; it must be from 1 to %d", limit, maxLimit)
	}
	request := peerRequest{keyspace, time.Duration(millis) * time.Millisecond}
	samples := make([]*tables, len(cluster.Members))
	errs := make([]error, len(cluster.Members))
	peerCtx, cancel := context.WithTimeout(ctx, request.Duration+peerTimeout)
	defer cancel()
	var localErr error
	var wg sync.WaitGroup
	for i, m := range cluster.Members {
		wg.Go(func() {
			if m.ID != cluster.LocalID {
				samples[i], errs[i] = cluster.samplePeer(peerCtx, m.ID, request)
			} else if samples[i], localErr = c.sample(ctx, keyspace, request.Duration); localErr != nil {
				cancel()
			}
		})
	}
	wg.Wait()
	if err := ctx.Err(); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	if localErr != nil {
		return nil, status.Error(codes.ResourceExhausted, localErr.Error())
	}
	resp := &metastorepb.TopResponse{DurationMillis: millis}
	sum := newTables()
	for i, m := range cluster.Members {
		member := &metastorepb.TopMember{Id: m.ID, Name: escape(m.Name)}
		switch err := errs[i]; {
		case err == nil:
			sum.merge(samples[i])
			member.Load = samples[i].Keyspaces.total().toProto()
		case errors.Is(err, ErrOlderVersion):
			member.Error = err.Error()
		case keyspace != "":
			member.Error = "it returned no sample"
		default:
			member.Error = escape(err.Error())
		}
		resp.Members = append(resp.Members, member)
	}
	resp.Total = sum.Keyspaces.total().toProto()
	resp.Prefixes = sum.Prefixes.reduced(limit, minPrefixShare).toProto()
	resp.Clients = sum.Clients.reduced(limit, minShare).toProto()
	resp.Keyspaces = sum.Keyspaces.reduced(limit, minShare).toProto()
	return resp, nil
}

// ServePeer takes the sample that another member asks for.
func (c *Collector) ServePeer(ctx context.Context, request []byte) ([]byte, error) {
	var r peerRequest
	if err := gob.NewDecoder(bytes.NewReader(request)).Decode(&r); err != nil {
		return nil, fmt.Errorf("decode the request: %w", err)
	}
	t, err := c.sample(ctx, r.Keyspace, min(r.Duration, maxMillis*time.Millisecond))
	if err != nil {
		return nil, err
	}
	return encode(tables{
		t.Prefixes.reduced(maxPeerRows, minShare), t.Clients.reduced(maxPeerRows, minShare),
		t.Keyspaces.reduced(maxPeerRows, minShare),
	})
}

func (c Cluster) samplePeer(ctx context.Context, id uint64, r peerRequest) (*tables, error) {
	body, err := encode(r)
	if err == nil {
		body, err = c.CallPeer(ctx, id, body)
	}
	if err != nil {
		return nil, err
	}
	t := newTables()
	if err := gob.NewDecoder(bytes.NewReader(body)).Decode(t); err != nil {
		return nil, fmt.Errorf("decode the sample: %w", err)
	}
	return t, nil
}

func encode(v any) ([]byte, error) {
	var b bytes.Buffer
	err := gob.NewEncoder(&b).Encode(v)
	return b.Bytes(), err
}

func (t *tables) merge(o *tables) {
	for _, pair := range [][2]table{{t.Prefixes, o.Prefixes}, {t.Clients, o.Clients}, {t.Keyspaces, o.Keyspaces}} {
		for n, l := range pair[1] {
			pair[0].addToRow(n, l)
		}
	}
}

func (t table) toProto() (rows []*metastorepb.TopRow) {
	for _, n := range t.sortedNames() {
		rows = append(rows, &metastorepb.TopRow{
			Keyspace: escape(n.Keyspace), Prefix: escape(n.Prefix), User: escape(n.User), Address: escape(n.Address),
			Load: t[n].toProto(),
		})
	}
	return rows
}

func (l Load) toProto() *metastorepb.TopLoad {
	return &metastorepb.TopLoad{
		Requests: l.Requests, Writes: l.Writes, Errors: l.Errors, Events: l.Events,
		ReceivedBytes: l.ReceivedBytes, SentBytes: l.SentBytes,
		MeanLatencyMicros: l.Latency.Microseconds() / max(l.Timed, 1), MaxLatencyMicros: l.MaxLatency.Microseconds(),
	}
}

// escape turns untrusted bytes into printable ASCII.
func escape(text string) string {
	quoted := strconv.QuoteToASCII(text)
	return quoted[1 : len(quoted)-1]
}
