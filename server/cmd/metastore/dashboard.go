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

const dashboardLong = `Serve a read-only page with the members, leaders, keyspaces, sizes, rates and alarms of a cluster.
It shows no keys and no values. It asks nobody for a password, so it listens only on this machine,
unless --listen says otherwise.

In a member's container, endpoint and certificates come from the member's own settings.
Elsewhere the endpoint is 127.0.0.1:2379.`

func newDashboard() *cobra.Command {
	c := &connection{}
	var address string
	var hosts []string
	cmd := &cobra.Command{
		Use: "dashboard", Short: "Serve a page that shows a cluster", Long: dashboardLong, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return serveDashboard(cmd, c, address, hosts) },
	}
	c.registerAccess(cmd.Flags())
	cmd.Flags().StringVar(&address, "listen", "127.0.0.1:2382", "Address and port of the page.")
	cmd.Flags().StringSliceVar(&hosts, "allow-host", nil, "Names under which browsers may ask for the page, besides localhost and IP addresses.")
	return cmd
}

func serveDashboard(cmd *cobra.Command, c *connection, address string, hosts []string) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return usage(fmt.Errorf("--listen=%s is not valid: an address with a port, such as 127.0.0.1:2382, is allowed", address))
	}
	config, err := c.config(cmd.InOrStdin())
	if err != nil {
		return err
	}
	if config.Username != "" && config.Password == "" {
		return usage(errors.New("--user has no password; add --password-stdin, or set METASTORE_PASSWORD"))
	}
	config.DialKeepAliveTime, config.DialKeepAliveTimeout = 10*time.Second, 5*time.Second
	l, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("%w; --listen chooses another address", err)
	}
	defer l.Close()
	if config.Username == "" {
		config.DialTimeout = 0 // do not wait for a member: the page says that none answers
	}
	client, err := clientv3.New(config)
	if err != nil {
		return fmt.Errorf("log in at %v: %w; a password only works while the cluster has a quorum", config.Endpoints, err)
	}
	defer client.Close()
	d := dashboard.New(dashboard.Options{Client: client, TLS: config.TLS, Hosts: append(hosts, host)})
	defer d.Close()

	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	server := &http.Server{Handler: d, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: time.Minute, IdleTimeout: time.Minute}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })() // Serve returns the error that matters
	fmt.Fprintf(cmd.OutOrStdout(), "The dashboard is at http://%s/. Ctrl-C ends it.\n", l.Addr())
	if !l.Addr().(*net.TCPAddr).IP.IsLoopback() {
		fmt.Fprintln(cmd.ErrOrStderr(), "Everybody who reaches this address sees the names and sizes of all members and keyspaces.")
	}
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
