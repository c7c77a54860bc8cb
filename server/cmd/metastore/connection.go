package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/term"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/rpc/metastorepb"
)

const (
	defaultCommandTimeout = 20 * time.Second

	passwordStdinFlag  = "password-stdin"
	passwordStdinUsage = "Read the password for --user from standard input, up to EOF or a NUL byte. On a terminal, prompt for it."
	maxPasswordBytes   = 4096
)

// connectionFlags holds the flags that tell a subcommand how to connect to the cluster.
type connectionFlags struct {
	endpoints             []string
	tls                   transport.TLSInfo
	user                  string
	readPasswordFromStdin bool
	// cachedStdinPassword caches the password from standard input, which can be read only once.
	cachedStdinPassword string
	commandTimeout      time.Duration
}

func (c *connectionFlags) registerFlags(fs *pflag.FlagSet) {
	c.registerEndpointFlags(fs)
	fs.DurationVar(&c.commandTimeout, "timeout", defaultCommandTimeout, "Timeout for the whole command.")
}

func (c *connectionFlags) registerEndpointFlags(fs *pflag.FlagSet) {
	fs.StringSliceVar(&c.endpoints, "endpoints", nil, "Comma-separated list of the cluster's client URLs.")
	fs.StringVar(&c.tls.TrustedCAFile, "cacert", "", "Path to the CA bundle that verifies the members' certificates.")
	fs.StringVar(&c.tls.CertFile, "cert", "", "Path to the client certificate to present to the members.")
	fs.StringVar(&c.tls.KeyFile, "key", "", "Path to the certificate's private key.")
	fs.StringVar(&c.user, "user", "", "User for authentication: NAME:PASSWORD, or NAME with the password in METASTORE_PASSWORD.")
	fs.BoolVar(&c.readPasswordFromStdin, passwordStdinFlag, false, passwordStdinUsage)
}

// clientConfig returns the etcd client configuration. Without --endpoints, it uses the endpoint and
// certificates of the member running in this container.
func (c *connectionFlags) clientConfig(in io.Reader) (config clientv3.Config, err error) {
	if len(c.endpoints) == 0 {
		local, err := discoverLocalConnection()
		if err != nil {
			return config, fmt.Errorf("read connection defaults from the local member: %w", err)
		}
		c.endpoints = []string{local.endpoint}
		if c.tls.Empty() && c.tls.TrustedCAFile == "" {
			c.tls.TrustedCAFile, c.tls.CertFile, c.tls.KeyFile = local.caCertFile, local.certFile, local.keyFile
		}
	}
	config = clientv3.Config{Endpoints: c.endpoints, DialTimeout: cmp.Or(c.commandTimeout, defaultCommandTimeout), Logger: zap.NewNop()}
	config.DialOptions = []grpc.DialOption{
		metastorepb.WithLargeResponses(), grpc.WithUserAgent(metastorepb.AdminUserAgent),
	}
	if strings.HasPrefix(c.endpoints[0], "https://") || c.tls.TrustedCAFile != "" {
		if config.TLS, err = c.tls.ClientConfig(); err != nil {
			return config, usageError(fmt.Errorf("--cacert, --cert or --key: %w", err))
		}
	}
	var hasPassword bool
	switch config.Username, config.Password, hasPassword = strings.Cut(c.user, ":"); {
	case c.readPasswordFromStdin && c.cachedStdinPassword == "":
		c.cachedStdinPassword, err = readPassword(in, c.user)
		fallthrough
	case c.readPasswordFromStdin:
		config.Password = c.cachedStdinPassword
	case !hasPassword:
		config.Password = os.Getenv("METASTORE_PASSWORD")
	}
	return config, err
}

// readPassword implements --password-stdin. It stops reading at a NUL byte, so that the command can consume
// the rest of the input. At EOF, it strips one trailing newline, as added by echo. On a terminal, it prompts
// for the password.
func readPassword(in io.Reader, user string) (string, error) {
	if user == "" || strings.Contains(user, ":") {
		return "", usageError(errors.New("--password-stdin requires --user=NAME, without a password"))
	}
	if terminal, ok := in.(*os.File); ok && term.IsTerminal(int(terminal.Fd())) {
		fmt.Fprint(os.Stderr, "Password: ")
		defer fmt.Fprintln(os.Stderr)
		typed, err := term.ReadPassword(int(terminal.Fd()))
		if err != nil {
			return "", fmt.Errorf("read the password: %w", err)
		}
		in = bytes.NewReader(typed)
	}
	var password []byte
	for b := []byte{0}; len(password) <= maxPasswordBytes; password = append(password, b[0]) {
		_, err := io.ReadFull(in, b)
		if errors.Is(err, io.EOF) {
			password, b[0] = []byte(strings.TrimSuffix(strings.TrimSuffix(string(password), "\n"), "\r")), 0
		} else if err != nil {
			return "", fmt.Errorf("--password-stdin: %w", err)
		}
		if b[0] == 0 && len(password) == 0 {
			return "", usageError(errors.New("--password-stdin: no password on standard input"))
		}
		if b[0] == 0 {
			return string(password), nil
		}
	}
	return "", usageError(fmt.Errorf("--password-stdin: the password is too long; the limit is %d bytes", maxPasswordBytes))
}

// withClient calls do with a connected client. The context is canceled on SIGINT, on SIGTERM, and after the
// timeout, unless the timeout is 0.
func (c *connectionFlags) withClient(cmd *cobra.Command, do func(context.Context, *clientv3.Client) error) (err error) {
	// Read the configuration before installing the signal handler, so that Ctrl-C can interrupt a password prompt.
	config, err := c.clientConfig(cmd.InOrStdin())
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
		return &exit.Error{Code: exit.Failure, Err: errors.New(s.Message())}
	}
	return err
}
