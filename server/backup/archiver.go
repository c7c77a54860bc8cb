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
type FollowOptions struct {
	Name    string
	To      destination.Location
	Members Members
	Codec   Codec
	// FlushInterval is the time between two segments, Retention the length of the recovery window, and
	// BaseInterval the time between two base snapshots.
	Every, Keep, FullEvery time.Duration
	Logger                 *slog.Logger
}

// NewArchiver validates the options and returns an archiver that reads from the given members.
func NewArchiver(o FollowOptions) (*pitr.Archiver, error) {
	c, err := o.config()
	if err != nil {
		return nil, err
	}
	return pitr.NewArchiver(c), nil
}

func (o FollowOptions) config() (pitr.Config, error) {
	c := pitr.Config{
		Archive: pitr.Archive{Name: o.Name}, Compression: o.Codec.Compression,
		FlushInterval: o.Every, Retention: o.Keep, BaseInterval: o.FullEvery, Logger: o.Logger,
	}
	err := errors.Join(checkName(o.Name), o.Members.validate(), o.Codec.validate(), o.checkTimes())
	if err != nil {
		return c, err
	}
	if c.Recipients, err = o.Codec.recipients(); err != nil {
		return c, err
	}
	if c.Archive.Store, err = o.To.Open(); err != nil {
		return c, err
	}
	members, err := newCluster(o.Members, o.Logger)
	c.Source = &changeSource{cluster: members}
	return c, err
}

func (o FollowOptions) checkTimes() error {
	switch {
	case o.Every < pitr.MinFlushInterval || o.Every > pitr.MaxFlushInterval:
		return failure.Errorf(failure.InvalidArgument, "--every=%s is not valid: expected a duration between %s and %s", o.Every, pitr.MinFlushInterval, pitr.MaxFlushInterval)
	case o.Keep < o.Every:
		return failure.Errorf(failure.InvalidArgument, "--keep=%s is not valid: expected a duration of at least --every, for example 48h", o.Keep)
	case o.FullEvery < o.Every:
		return failure.Errorf(failure.InvalidArgument, "--full-every=%s is not valid: expected a duration of at least --every, for example 24h", o.FullEvery)
	}
	return nil
}

// readTimeout limits how long a member may take to respond to a change feed request.
const readTimeout = 10 * time.Second

// changeSource implements pitr.Source. It reads from one member until a request fails.
type changeSource struct {
	cluster *cluster
	// member is nil while no member is selected.
	source *source
}

// Read implements pitr.Source. After a failure, the next request goes to another member.
func (c *changeSource) Read(ctx context.Context, request *metastorepb.ChangesRequest) (*metastorepb.ChangesResponse, error) {
	if c.source == nil {
		if config, err := c.cluster.members.TLS.ClientConfig(); err == nil { // reload the CA bundle, which may have been rotated
			c.cluster.tls = config
		}
		s, err := c.cluster.nextRound(ctx)
		if err != nil {
			return nil, err
		}
		c.source = s
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	r, err := metastorepb.NewChangesClient(c.source.client.ActiveConnection()).Read(ctx, request, grpc.MaxCallRecvMsgSize(pitr.MaxSegmentBytes))
	if err == nil {
		clear(c.cluster.failed)
		return r, nil
	}
	endpoint := c.source.endpoint
	c.cluster.failed[endpoint] = true
	c.Close()
	if status.Code(err) == codes.Unimplemented {
		return nil, failure.Errorf(failure.Unreachable, "%s does not serve a change feed: it runs etcd or an older version of MetaStore", endpoint)
	}
	return nil, failure.Errorf(memberReason(err), "%s: %w", endpoint, err)
}

func (c *changeSource) Close() {
	if c.source != nil {
		_ = c.source.client.Close() // a close error does not affect the result
		c.source = nil
	}
}
