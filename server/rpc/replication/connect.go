package replication

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

const (
	// connectTimeout limits the attempt to connect to one endpoint.
	connectTimeout = 3 * time.Second
	// connectAttemptDelay is how long an endpoint may take before the next one is tried too, as in RFC 8305.
	connectAttemptDelay = 300 * time.Millisecond
	// maxResponseBytes limits a message from a source.
	maxResponseBytes = 256 << 20
	// keepAliveInterval is above etcd's default --grpc-keepalive-min-time.
	keepAliveInterval = 10 * time.Second
	// tenantKeepAliveInterval is long, because a standby has a connection for each of many idle keyspaces.
	tenantKeepAliveInterval = 3 * time.Minute
)

// connect connects to any member of the source that has a leader. It verifies the cluster ID, unless that is 0,
// and that the source has reached minRev.
func connect(ctx context.Context, c *state.ReplicaSource, minRev int64) (winner *source, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type attempt struct {
		endpoint string
		src      *source
		err      error
	}
	var problems []string
	results := make(chan attempt)
	untried := rand.Perm(len(c.Endpoints))
	for running := 0; ; {
		var tryNext <-chan time.Time
		isFirstAttempt := len(untried) == len(c.Endpoints)
		mayAttempt := ctx.Err() == nil || isFirstAttempt
		if len(untried) > 0 && mayAttempt {
			endpoint := c.Endpoints[untried[0]]
			untried = untried[1:]
			running++
			tryNext = time.After(connectAttemptDelay)
			go func() {
				src, err := connectToMember(ctx, c, endpoint, minRev)
				results <- attempt{endpoint, src, err}
			}()
		}
		if running == 0 {
			break
		}
		select {
		case <-tryNext:
		case a := <-results:
			switch running--; {
			case a.err != nil:
				problems = append(problems, a.endpoint+": "+status.Convert(a.err).Message())
			case winner != nil:
				a.src.close()
			default:
				winner = a.src
				cancel()
			}
		}
	}
	if winner != nil {
		return winner, nil
	}
	slices.Sort(problems) // a stable text is recorded only once
	return nil, errors.New("connect to the source: " + strings.Join(problems, "; "))
}

func connectToMember(ctx context.Context, c *state.ReplicaSource, endpoint string, minRev int64) (*source, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	s, err := dial(c, endpoint)
	if err != nil {
		return nil, err
	}
	if err := s.handshake(ctx, c, minRev); err != nil {
		s.close()
		return nil, err
	}
	s.otherEndpoints = slices.DeleteFunc(slices.Clone(c.Endpoints), func(e string) bool { return e == endpoint })
	return s, nil
}

// dial returns an unverified source, whose first request opens the connection.
func dial(c *state.ReplicaSource, endpoint string) (*source, error) {
	address, creds, err := parseEndpoint(c, endpoint)
	if err != nil {
		return nil, err
	}
	interval := keepAliveInterval
	if c.Keyspace != "" {
		interval = tenantKeepAliveInterval
	}
	var dialed atomic.Bool
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(creds), grpc.WithIdleTimeout(0),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)),
		grpc.WithUserAgent(metastorepb.AdminUserAgent),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: interval, Timeout: requestTimeout}),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			if dialed.Swap(true) {
				return nil, errors.New("the connection to the source was lost")
			}
			return (&net.Dialer{KeepAlive: interval}).DialContext(ctx, "tcp", address)
		}))
	if err != nil {
		return nil, err
	}
	l := &link{conn: conn, config: c, endpoint: endpoint}
	l.lifetime, l.endLifetime = context.WithCancelCause(context.Background())
	l.token.Store(new(string))
	return &source{link: l}, nil
}

// parseEndpoint returns the address of an endpoint and how to secure the connection. An endpoint without a scheme
// uses TLS if c has a CA or a certificate.
func parseEndpoint(c *state.ReplicaSource, endpoint string) (address string, _ credentials.TransportCredentials, _ error) {
	text := endpoint
	if !strings.Contains(text, "://") {
		if text = "http://" + endpoint; len(c.CA)+len(c.Cert) > 0 {
			text = "https://" + endpoint
		}
	}
	u, err := url.Parse(text)
	isHTTP := err == nil && slices.Contains([]string{"http", "https"}, u.Scheme)
	if !isHTTP || u.Hostname() == "" || u.Port() == "" || u.User != nil {
		return "", nil, fmt.Errorf("source endpoint %q is not valid: expected http://HOST:PORT or https://HOST:PORT", endpoint)
	}
	if u.Scheme == "http" {
		return u.Host, insecure.NewCredentials(), nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if len(c.CA) > 0 {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(c.CA) {
			return "", nil, errors.New("the source's CA is not valid: expected PEM-encoded certificates")
		}
	}
	if len(c.Cert)+len(c.Key) > 0 {
		cert, err := tls.X509KeyPair(c.Cert, c.Key)
		if err != nil {
			return "", nil, fmt.Errorf("the client certificate and key for the source are not valid: %w", err)
		}
		config.Certificates = []tls.Certificate{cert}
	}
	return u.Host, credentials.NewTLS(config), nil
}

func (s *source) handshake(ctx context.Context, c *state.ReplicaSource, minRev int64) (err error) {
	if c.Username != "" {
		if err := s.logIn(ctx); err != nil {
			return err
		}
	}
	if c.Keyspace != defaultKeyspaceName {
		s.keyspace = c.Keyspace
	}
	if err := s.readClusterID(ctx); isAuthError(err) || errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		return errNeedsRoot(err)
	} else if err != nil {
		return err
	}
	if c.ClusterID != 0 && s.clusterID != c.ClusterID {
		return errDifferentCluster(s.clusterID, c.ClusterID)
	}
	switch rev, err := s.revision(ctx); {
	case isFencedError(err):
		return nil
	case errors.Is(err, rpcerr.ToGRPC(mvcc.ErrRetired)):
		return errSourceIsReplica
	case err == nil && rev < minRev:
		return fmt.Errorf("the source is at revision %d, behind the replica's revision %d, so it was recreated or has lost data",
			rev, minRev)
	default:
		return err
	}
}

func errNeedsRoot(err error) error {
	return fmt.Errorf("the replica needs a user of the source with the root role: %s", status.Convert(err).Message())
}

func errDifferentCluster(actual, expected uint64) error {
	return fmt.Errorf("the source is a different cluster than before: its ID is %x instead of %x", actual, expected)
}

// isSameSource reports whether a connection that was opened for a is also valid for b.
func isSameSource(a, b *state.ReplicaSource) bool {
	return a.ClusterID == b.ClusterID && a.Keyspace == b.Keyspace && slices.Equal(a.Endpoints, b.Endpoints) &&
		a.Username == b.Username && a.Password == b.Password &&
		bytes.Equal(a.CA, b.CA) && bytes.Equal(a.Cert, b.Cert) && bytes.Equal(a.Key, b.Key)
}
