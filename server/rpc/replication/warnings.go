package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// compareSettingsTimeout limits all requests with which a start compares the source's settings.
	compareSettingsTimeout = 5 * time.Second
	// maxProbedTxnOps limits the size of the transaction that probes the source's --max-txn-ops.
	maxProbedTxnOps = 100_000
	// kubernetesCompactionKey exists if kube-apiserver compacts the store, which it also does after a promotion.
	kubernetesCompactionKey = "compact_rev_key"
)

// settings are the settings of a replica that replace those of its source at the promotion.
type settings struct {
	quotaBytes                 int64 // negative if there is no quota
	maxMessageBytes, maxTxnOps int
	isAutoCompacted            bool
}

// warnings describes the settings of the source that k will not match after its promotion.
func (m *Manager) warnings(ctx context.Context, k keyspace, src *source) []string {
	own := settings{
		quotaBytes: m.opts.QuotaBytes, maxMessageBytes: m.opts.MaxMessageBytes, maxTxnOps: m.opts.MaxTxnOps,
		isAutoCompacted: m.opts.IsAutoCompacted != nil && m.opts.IsAutoCompacted(k.Info()),
	}
	if k.tenant != nil {
		own.quotaBytes = k.tenant.QuotaBytes()
	}
	return own.compare(ctx, src)
}

// compare returns a warning for each setting in which the source differs, or that could not be compared. It sends only
// serializable reads, and requests that the source rejects as invalid, so it changes nothing there.
func (s settings) compare(ctx context.Context, src grpc.ClientConnInterface) (warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, compareSettingsTimeout)
	defer cancel()
	for _, c := range []struct {
		name    string
		compare func(context.Context, grpc.ClientConnInterface) (warning string, err error)
	}{
		{"quota", s.compareQuota}, {"compaction", s.compareCompaction}, {"transaction limit", s.compareTxnLimit},
		{"request size limit", s.compareRequestLimit},
	} {
		if warning, err := c.compare(ctx, src); err != nil {
			warnings = append(warnings,
				fmt.Sprintf("could not compare the source's %s: %s", c.name, status.Convert(err).Message()))
		} else if warning != "" {
			warnings = append(warnings, warning)
		}
	}
	return warnings
}

func (s settings) compareQuota(ctx context.Context, src grpc.ClientConnInterface) (string, error) {
	r, err := pb.NewMaintenanceClient(src).Status(ctx, &pb.StatusRequest{})
	switch {
	case err != nil || s.quotaBytes < 0:
		return "", err
	case r.DbSizeQuota < 0:
		return fmt.Sprintf("the source has no quota, but the replica's is %d bytes", s.quotaBytes), nil
	case r.DbSizeQuota > s.quotaBytes:
		return fmt.Sprintf("the source's quota is %d bytes, but the replica's is only %d", r.DbSizeQuota, s.quotaBytes), nil
	case r.DbSizeQuota == 0 && r.DbSize > s.quotaBytes: // etcd reports its quota from v3.6 on
		return fmt.Sprintf("the source's database has %d bytes, but the replica's quota is only %d",
			r.DbSize, s.quotaBytes), nil
	}
	return "", nil
}

// compareCompaction looks for a past compaction, because no RPC reveals --auto-compaction-retention.
func (s settings) compareCompaction(ctx context.Context, src grpc.ClientConnInterface) (string, error) {
	if s.isAutoCompacted {
		return "", nil
	}
	kv := pb.NewKVClient(src)
	r := &pb.RangeRequest{Key: []byte(kubernetesCompactionKey), CountOnly: true, Serializable: true}
	if resp, err := kv.Range(ctx, r); err != nil || resp.Count > 0 {
		return "", err
	}
	r.Revision = 1
	if _, err := kv.Range(ctx, r); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return "", err
	}
	return "the source has been compacted, but the replica has no automatic compaction; unless a client compacts it, " +
		"its history will grow without limit after the promotion", nil
}

func (s settings) compareTxnLimit(ctx context.Context, src grpc.ClientConnInterface) (string, error) {
	if s.maxTxnOps >= maxProbedTxnOps {
		return "", nil
	}
	// A server counts the comparisons before it rejects their empty keys.
	_, err := pb.NewKVClient(src).Txn(ctx, &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{}}, s.maxTxnOps+1)})
	switch {
	case errors.Is(err, rpctypes.ErrGRPCEmptyKey):
		return fmt.Sprintf("the source accepts transactions with more than %d operations, which the replica rejects; "+
			"raise --max-txn-ops to the source's value", s.maxTxnOps), nil
	case errors.Is(err, rpctypes.ErrGRPCTooManyOps):
		return "", nil
	}
	return "", err
}

// compareRequestLimit relies on etcd and MetaStore allowing a message to exceed --max-request-bytes by the same amount.
func (s settings) compareRequestLimit(ctx context.Context, src grpc.ClientConnInterface) (string, error) {
	// A server checks the size of the message before it rejects the empty key.
	_, err := pb.NewKVClient(src).Range(ctx, &pb.RangeRequest{RangeEnd: make([]byte, s.maxMessageBytes), Serializable: true})
	switch {
	case errors.Is(err, rpctypes.ErrGRPCEmptyKey):
		return "the source accepts larger requests than the replica, so clients may be unable to update large values; " +
			"raise --max-request-bytes to the source's value", nil
	case status.Code(err) == codes.ResourceExhausted && !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests):
		return "", nil
	}
	return "", err
}
