package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/cmd/metastore/cliflag"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/rpc/metastorepb"
)

const (
	defaultCommandTimeout = 20 * time.Second
	defaultEndpoint       = "127.0.0.1:2379"
)

// connectionFlags holds the flags that tell a subcommand how to connect to the cluster.
type connectionFlags struct {
	endpoints             []string
	tls                   transport.TLSInfo
	user                  string
	readPasswordFromStdin bool
	commandTimeout        time.Duration

	// keyspace, if not empty, is the keyspace to which a cluster administrator's requests go.
	keyspace string
	// requireEndpoints keeps the command from defaulting to the local member.
	requireEndpoints bool
	// allowColonInUserFlag treats --user like METASTORE_USER, which released invocations of backup rely on.
	allowColonInUserFlag bool

	// resolve sets the following fields.
	resolved           bool
	username, password string
}

func (c *connectionFlags) registerFlags(fs *pflag.FlagSet) {
	c.registerEndpointFlags(fs)
	fs.DurationVar(&c.commandTimeout, "timeout", defaultCommandTimeout, "Timeout for the whole command.")
}

// registerEndpointFlags defines all flags but --timeout. Endpoints that are already in c are the default.
func (c *connectionFlags) registerEndpointFlags(fs *pflag.FlagSet) {
	cliflag.Group(fs, "Connection flags", func(fs *pflag.FlagSet) {
		fs.StringSliceVar(&c.endpoints, "endpoints", c.endpoints, "Comma-separated list of the cluster's client URLs")
		fs.StringVar(&c.tls.TrustedCAFile, "cacert", "", "Path to the CA bundle that verifies the members' certificates")
		fs.StringVar(&c.tls.CertFile, "cert", "", "Path to the client certificate to present to the members")
		fs.StringVar(&c.tls.KeyFile, "key", "", "Path to the certificate's private key")
		fs.StringVar(&c.user, "user", "", "NAME:PASSWORD, or NAME with the password in $METASTORE_PASSWORD")
		for _, name := range connectionFlagNames {
			fs.Lookup(name).Usage += ". Variable: " + connectionEnvVar(name) + "."
		}
		fs.BoolVar(&c.readPasswordFromStdin, passwordStdinFlag, false, passwordStdinUsage)
	})
}

// resolve completes the flags from the environment, the member in this container and standard input. Call it before
// installing a signal handler, so that Ctrl-C can interrupt a password prompt. Further calls do nothing.
func (c *connectionFlags) resolve(cmd *cobra.Command) error {
	if c.resolved {
		return nil
	}
	c.resolved = true
	if err := applyConnectionEnvironment(cmd.Flags(), connectionFlagNames); err != nil {
		return err
	}
	if len(c.endpoints) == 0 {
		if err := c.useLocalMember(); err != nil {
			return err
		}
	}
	warnAboutEtcdctlEnvironment(cmd)
	return c.resolveCredentials(cmd.InOrStdin())
}

func (c *connectionFlags) useLocalMember() error {
	if c.requireEndpoints {
		return usageError(errors.New("--endpoints is required, or METASTORE_ENDPOINTS: specify the client URLs of all members"))
	}
	local, err := discoverLocalConnection()
	if err != nil {
		return fmt.Errorf("read connection defaults from the local member: %w", err)
	}
	c.endpoints = []string{local.endpoint}
	if c.tls.Empty() && c.tls.TrustedCAFile == "" {
		c.tls.TrustedCAFile = local.caCertFile
		c.tls.CertFile = local.certFile
		c.tls.KeyFile = local.keyFile
	}
	return nil
}

// usesTLS reports whether endpoints without a scheme use TLS.
func (c *connectionFlags) usesTLS() bool {
	return strings.HasPrefix(c.endpoints[0], "https://") || c.tls.TrustedCAFile != ""
}

// endpointURLs returns the endpoints, each with a scheme.
func (c *connectionFlags) endpointURLs() []string {
	scheme := "http://"
	if c.usesTLS() {
		scheme = "https://"
	}
	urls := slices.Clone(c.endpoints)
	for i, endpoint := range urls {
		if !strings.Contains(endpoint, "://") {
			urls[i] = scheme + endpoint
		}
	}
	return urls
}

// clientConfig returns the etcd client configuration for the resolved flags.
func (c *connectionFlags) clientConfig() (config clientv3.Config, err error) {
	config = clientv3.Config{
		Endpoints:   c.endpoints,
		Username:    c.username,
		Password:    c.password,
		DialTimeout: cmp.Or(c.commandTimeout, defaultCommandTimeout),
		DialOptions: []grpc.DialOption{metastorepb.WithLargeResponses(), grpc.WithUserAgent(metastorepb.AdminUserAgent)},
		Logger:      zap.NewNop(),
	}
	if cmp.Or(c.keyspace, "default") != "default" {
		config.DialOptions = append(config.DialOptions, keyspaceHeaderOptions(c.keyspace)...)
	}
	if c.usesTLS() {
		if config.TLS, err = c.tls.ClientConfig(); err != nil {
			return config, usageError(fmt.Errorf("--cacert, --cert or --key: %w", err))
		}
	}
	return config, nil
}

// withClient calls do with a connected client. The context is canceled on SIGINT, on SIGTERM, and after the
// timeout, unless the timeout is 0.
func (c *connectionFlags) withClient(cmd *cobra.Command, do func(context.Context, *clientv3.Client) error) (err error) {
	if err := c.resolve(cmd); err != nil {
		return err
	}
	config, err := c.clientConfig()
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if c.commandTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.commandTimeout)
		defer cancel()
	}
	config.Context = ctx
	client, err := clientv3.New(config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	err = do(ctx, client)
	if s, ok := status.FromError(err); ok && err != nil {
		return &exit.Error{Code: exit.Failure, Err: completeAdvice(cmd, errors.New(s.Message()))}
	}
	return err
}

// keyspaceHeaderOptions directs requests to a keyspace. The client's logins, which it repeats for each watch, must still
// reach the default keyspace, because that has the administrator.
func keyspaceHeaderOptions(keyspace string) []grpc.DialOption {
	withHeader := func(ctx context.Context, method string) context.Context {
		if method == pb.Auth_Authenticate_FullMethodName {
			return ctx
		}
		return metadata.AppendToOutgoingContext(ctx, metastorepb.KeyspaceHeader, keyspace)
	}
	unary := func(
		ctx context.Context, method string, in, out any, cc *grpc.ClientConn, next grpc.UnaryInvoker, o ...grpc.CallOption,
	) error {
		return next(withHeader(ctx, method), method, in, out, cc, o...)
	}
	stream := func(
		ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, o ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		return next(withHeader(ctx, method), d, cc, method, o...)
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
}
