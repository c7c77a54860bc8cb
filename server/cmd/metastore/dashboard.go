package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/tools/dashboard"
)

const dashboardLongHelp = `Serve a read-only web page that shows a cluster's members, leaders, keyspaces, sizes, request
rates and alarms. It shows key names and clients, but no values. The page has no
authentication, so it listens only on localhost unless --listen is set.

In a member's container, the endpoint and certificates are taken from the member's
configuration. Elsewhere, the default endpoint is 127.0.0.1:2379.`

func newDashboardCommand() *cobra.Command {
	c := &connectionFlags{}
	var address string
	var hosts []string
	cmd := &cobra.Command{
		Use: "dashboard", Short: "Serve a web dashboard for a cluster", Long: dashboardLongHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return serveDashboard(cmd, c, address, hosts) },
	}
	c.registerEndpointFlags(cmd.Flags())
	cmd.Flags().StringVar(&address, "listen", "127.0.0.1:2382", "Address and port to serve the dashboard on.")
	cmd.Flags().StringSliceVar(&hosts, "allow-host", nil, "Host names under which the dashboard may be accessed, in addition to "+
		"localhost and IP addresses.")
	return cmd
}

func serveDashboard(cmd *cobra.Command, c *connectionFlags, address string, hosts []string) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return usageError(fmt.Errorf("--listen=%s is not valid: expected an address with a port, such as 127.0.0.1:2382", address))
	}
	if err := c.resolve(cmd); err != nil {
		return err
	}
	config, err := c.clientConfig()
	if err != nil {
		return err
	}
	if config.Username != "" && config.Password == "" {
		return usageError(errors.New("--user has no password; add --password-stdin, or set METASTORE_PASSWORD"))
	}
	config.DialKeepAliveTime = 10 * time.Second
	config.DialKeepAliveTimeout = 5 * time.Second
	l, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("%w; use --listen to choose another address", err)
	}
	defer l.Close()
	if config.Username == "" {
		config.DialTimeout = 0 // do not wait for a connection, because the dashboard itself shows which members are unreachable
	}
	client, err := clientv3.New(config)
	if err != nil {
		return fmt.Errorf("authenticate at %v: %w; password authentication requires the cluster to have a quorum", config.Endpoints, err)
	}
	defer client.Close()
	d := dashboard.New(dashboard.Options{Client: client, TLS: config.TLS, AllowedHosts: append(hosts, host)})
	defer d.Close()

	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	server := &http.Server{Handler: d, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: time.Minute, IdleTimeout: time.Minute}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })() // Serve below returns any error that matters
	fmt.Fprintf(cmd.OutOrStdout(), "The dashboard is at http://%s/. Press Ctrl-C to stop.\n", l.Addr())
	if !l.Addr().(*net.TCPAddr).IP.IsLoopback() {
		fmt.Fprintln(cmd.ErrOrStderr(),
			"Warning: anyone who can reach this address can see members, keyspaces, key names and clients.")
	}
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
