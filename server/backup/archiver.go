package backup

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// ArchiverOptions configures the archiver: which cluster it reads, and where it writes the change archive.
type ArchiverOptions struct {
	Name    string
	To      destination.Location
	Members Members
	Codec   Codec
	// FlushInterval is the time between two segment uploads, Retention the length of the recovery window, and
	// BaseSnapshotInterval the time between two base snapshots.
	FlushInterval, Retention, BaseInterval time.Duration
	Logger                                 *slog.Logger
}

// NewArchiver validates the options and returns an archiver that reads from the given members.
func NewArchiver(o ArchiverOptions) (*pitr.Archiver, error) {
	c, err := o.config()
	if err != nil {
		return nil, err
	}
	return pitr.NewArchiver(c), nil
}

func (o ArchiverOptions) config() (pitr.Config, error) {
	c := pitr.Config{
		Archive: pitr.Archive{Name: o.Name}, Compression: o.Codec.Compression,
		FlushInterval: o.FlushInterval, Retention: o.Retention, BaseInterval: o.BaseInterval, Logger: o.Logger,
	}
	err := errors.Join(checkName(o.Name), o.Members.validate(), o.Codec.validate(), o.validateIntervals())
	if err != nil {
		return c, err
	}
	if c.Recipients, err = o.Codec.recipients(); err != nil {
		return c, err
	}
	if c.Archive.Store, err = o.To.Open(); err != nil {
		return c, err
	}
	members, err := newMemberSelector(o.Members, o.Logger)
	c.Source = &changeSource{selector: members}
	return c, err
}

func (o ArchiverOptions) validateIntervals() error {
	switch {
	case o.FlushInterval < pitr.MinFlushInterval || o.FlushInterval > pitr.MaxFlushInterval:
		return failure.Errorf(failure.InvalidArgument, "--every=%s is not valid: expected a duration between %s and %s", o.FlushInterval, pitr.MinFlushInterval, pitr.MaxFlushInterval)
	case o.Retention < o.FlushInterval:
		return failure.Errorf(failure.InvalidArgument, "--keep=%s is not valid: expected a duration of at least --every, for example 48h", o.Retention)
	case o.BaseInterval < o.FlushInterval:
		return failure.Errorf(failure.InvalidArgument, "--full-every=%s is not valid: expected a duration of at least --every, for example 24h", o.BaseInterval)
	}
	return nil
}

// readTimeout limits how long a member may take to respond to a change feed request.
const readTimeout = 10 * time.Second

// changeSource implements pitr.Source. It reads from one member until a request fails.
type changeSource struct {
	selector *memberSelector
	// currentMember is the member that requests go to, or nil while none is selected.
	member *sourceMember
}

// Read implements pitr.Source. After a failure, the next request goes to another member.
func (c *changeSource) Read(ctx context.Context, request *metastorepb.ChangesRequest) (*metastorepb.ChangesResponse, error) {
	if c.member == nil {
		if config, err := c.selector.members.TLS.ClientConfig(); err == nil { // reload the CA bundle, which may have been rotated
			c.selector.tls = config
		}
		s, err := c.selector.selectWithRetry(ctx)
		if err != nil {
			return nil, err
		}
		c.member = s
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	r, err := metastorepb.NewChangesClient(c.member.client.ActiveConnection()).Read(ctx, request, grpc.MaxCallRecvMsgSize(pitr.MaxSegmentBytes))
	if err == nil {
		clear(c.selector.failed)
		return r, nil
	}
	endpoint := c.member.endpoint
	c.selector.failed[endpoint] = true
	c.Close()
	if status.Code(err) == codes.Unimplemented {
		return nil, failure.Errorf(failure.Unreachable, "%s does not serve a change feed: it runs etcd or an older version of MetaStore", endpoint)
	}
	return nil, failure.Errorf(memberFailureReason(err), "%s: %w", endpoint, err)
}

func (c *changeSource) Close() {
	if c.member != nil {
		_ = c.member.client.Close() // a close error does not affect the result
		c.member = nil
	}
}
