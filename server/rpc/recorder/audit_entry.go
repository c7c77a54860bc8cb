package recorder

import (
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/audit"
	"metastore.io/metastore/server/rpc/policy"
)

// maxAuditedKeyBytes is the length at which a key is truncated, and maxAuditedKeysBytes ends the keys of a line.
// With the limits on other text, they keep a line below 64 KiB.
const maxAuditedKeyBytes, maxAuditedKeysBytes = 1 << 10, 16 << 10

// recordAuditEntry queues the request's entry, unless the request is an exempt client's ordinary use of its data.
func (rec *Recorder) recordAuditEntry(r Request, rule *policy.AuditRule) {
	client := r.client()
	code := r.code()
	isAdmin := rule.Level == audit.Admin
	failed := code != codes.OK && code != codes.Canceled
	if !isAdmin && !failed && rec.opts.AuditLog.Exempts(client.Keyspace, client.Name()) {
		return
	}
	e := &audit.Entry{
		Time: r.StartTime.UTC(), Keyspace: truncateForLog(r.keyspace()), Method: r.Metadata.Method.FullName,
		User: truncateForLog(client.Name()), CommonName: truncateForLog(client.CommonName), Address: client.Address,
		UserAgent: truncateForLog(client.UserAgent), Gateway: client.ViaGateway, Details: r.details(),
		Result: code.String(), Error: fixedErrorText(r.Err), DurationSeconds: r.Took.Seconds(),
	}
	if e.User != "" {
		e.UserKeyspace = truncateForLog(client.Keyspace)
	}
	if resp, ok := r.Response.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		e.Revision = resp.GetHeader().GetRevision()
	}
	size := 0
	isDurable := isAdmin && !rule.IsLogin && r.Err == nil
	visitKeys(r.Request, r.Response, func(access keyAccess) bool {
		if size > maxAuditedKeysBytes && !access.isWrite() {
			e.OmittedKeys++
			return true
		}
		// A client must not be able to hide a write behind other keys.
		if size > maxAuditedKeysBytes {
			next := *e
			rec.opts.AuditLog.Record(e, isDurable)
			next.Keys = nil
			next.OmittedKeys = 0
			next.Continued = true
			e = &next
			size = 0
		}
		k := audit.Key{
			Op: access.op, Key: escapeForLog(access.key, maxAuditedKeyBytes),
			RangeEnd: escapeForLog(access.rangeEnd, maxAuditedKeyBytes),
		}
		e.Keys = append(e.Keys, k)
		size += k.SizeBytes()
		return true
	})
	rec.opts.AuditLog.Record(e, isDurable)
}

func (a keyAccess) isWrite() bool { return a.op == "put" || a.op == "delete" }

// code returns the gRPC status code that the client gets.
func (r Request) code() codes.Code {
	if st, ok := status.FromError(r.Err); ok {
		return st.Code()
	}
	return status.FromContextError(r.Err).Code()
}

// fixedErrorText returns the text of an error if it is one of etcd's fixed texts. Any other may quote the request,
// and so a secret.
func fixedErrorText(err error) string {
	if err == nil {
		return ""
	}
	if known, ok := errors.AsType[rpctypes.EtcdError](rpctypes.Error(err)); ok {
		return known.Error()
	}
	return ""
}
