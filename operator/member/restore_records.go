package member

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// RestoreRecorder remembers completed restores in the cluster's data. Unlike annotations, the records are
// part of every cluster backup, so they survive the loss of all Kubernetes objects and PVCs. All methods may
// run concurrently.
//
// The records are keys of the default keyspace, where tenants cannot see or change them, and where the
// restore of a keyspace does not replace them:
//
//	key    /metastore.io/v1/restores/KEYSPACE   ("default" for restores of the whole cluster)
//	value  request IDs, oldest first, each followed by "\n"
type RestoreRecorder interface {
	// IsRestoreRecorded reports whether the restore with the given request ID is recorded as completed for a
	// keyspace. The read is linearizable.
	IsRestoreRecorded(ctx context.Context, endpoints []string, keyspace, request string) (bool, error)
	// RecordRestore records that the restore with the given request ID has completed. It writes nothing if
	// that ID is recorded already.
	RecordRestore(ctx context.Context, endpoints []string, keyspace, request string) error
}

const (
	restoreRecordPrefix = "/metastore.io/v1/restores/"
	// maxRestoreRecords is how many completed restores are remembered for each keyspace. The limit is per
	// keyspace, so that one tenant cannot evict the records of another.
	maxRestoreRecords = 100
)

var _ RestoreRecorder = (*EtcdClient)(nil)

// IsRestoreRecorded implements RestoreRecorder.
func (e *EtcdClient) IsRestoreRecorded(ctx context.Context, endpoints []string, keyspace, request string) (found bool, err error) {
	err = e.callAsAdmin(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) error {
		requests, _, err := readRestoreRecord(ctx, pb.NewKVClient(c), []byte(restoreRecordPrefix+keyspace))
		found = slices.Contains(requests, request)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("read the restores of keyspace %s: %w", keyspace, err)
	}
	return found, nil
}

// RecordRestore implements RestoreRecorder.
func (e *EtcdClient) RecordRestore(ctx context.Context, endpoints []string, keyspace, request string) error {
	err := e.callAsAdmin(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) error {
		kv := pb.NewKVClient(c)
		key := []byte(restoreRecordPrefix + keyspace)
		requests, revision, err := readRestoreRecord(ctx, kv, key)
		if err != nil || slices.Contains(requests, request) {
			return err
		}
		requests = append(requests, request)
		value := strings.Join(requests[max(0, len(requests)-maxRestoreRecords):], "\n") + "\n"
		r, err := kv.Txn(ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: []byte(value)}}}},
		})
		if err == nil && !r.Succeeded {
			return errors.New("the record was changed concurrently")
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("record a restore of keyspace %s: %w", keyspace, err)
	}
	return nil
}

// readRestoreRecord returns the request IDs stored under key, and the key's mod revision, which is 0 if the
// key does not exist.
func readRestoreRecord(ctx context.Context, kv pb.KVClient, key []byte) (requests []string, revision int64, err error) {
	r, err := kv.Range(ctx, &pb.RangeRequest{Key: key})
	if err != nil || len(r.Kvs) == 0 {
		return nil, 0, err
	}
	return strings.Fields(string(r.Kvs[0].Value)), r.Kvs[0].ModRevision, nil
}
