package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// neighborsSubcommand is the first argument that makes this binary create keyspaces on a member and generate
// background load in some of them.
const neighborsSubcommand = "busy-neighbors"

// busyKeyspaces receive background load while the suite runs.
var busyKeyspaces = []string{"busy-1", "busy-2"}

const (
	// A member logs readyLine when it starts serving clients, which the tests wait for, and stopLine when it
	// begins a graceful shutdown.
	readyLine      = "ready to serve client requests"
	stopLine       = "received signal; shutting down"
	createTimeout  = 10 * time.Second
	createInterval = 20 * time.Millisecond
	// putInterval limits the background load, so that a small machine has enough CPU time for the tests.
	putInterval = 100 * time.Millisecond
)

// neighbors runs the background clients that load other keyspaces while the suite runs.
type neighbors struct {
	// binary is the server binary, whose keyspace subcommand creates the keyspaces. socket is the Unix socket
	// on which the member listens for these clients.
	binary, socket string
	// quota is the member's --quota-backend-bytes, or empty for the default.
	quota string
}

// run copies the member's output to stdout until the member exits. It delays the ready line until the
// keyspaces exist.
func (n neighbors) run(memberOutput io.Reader) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	lines := bufio.NewReader(memberOutput)
	for {
		line, err := lines.ReadString('\n')
		switch {
		case strings.Contains(line, readyLine):
			if err := n.createKeyspaces(ctx); err != nil {
				fmt.Println("conformance:", err)
			}
			for _, name := range busyKeyspaces {
				go n.generateLoad(ctx, name)
			}
		case strings.Contains(line, stopLine):
			cancel() // graceful shutdown waits for clients to disconnect
		}
		fmt.Print(line)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// createKeyspaces does nothing if the suite's keyspace exists already, because another member
// or an earlier start has created it.
func (n neighbors) createKeyspaces(ctx context.Context) error {
	var settings []string
	if n.quota != "" { // the suite expects the member's quota to apply to its keyspace
		settings = []string{"--quota-bytes=" + n.quota}
	}
	if existed, err := n.create(ctx, suiteKeyspace, settings...); existed || err != nil {
		return err
	}
	for _, name := range busyKeyspaces {
		if _, err := n.create(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// create creates a keyspace, and reports whether it already existed. It retries until createTimeout, because
// a member logs that it is ready shortly before it listens, and there may be no leader yet.
func (n neighbors) create(ctx context.Context, name string, settings ...string) (existed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, createTimeout)
	defer cancel()
	args := append([]string{"keyspace", "create", name, "--endpoints=unix:" + n.socket}, settings...)
	for {
		out, err := exec.CommandContext(ctx, n.binary, args...).CombinedOutput()
		if err == nil || strings.Contains(string(out), "already") {
			return err != nil, nil
		}
		select {
		case <-time.After(createInterval):
		case <-ctx.Done():
			return false, fmt.Errorf("create keyspace %s: %w: %s", name, err, out)
		}
	}
}

// generateLoad runs puts, leases and a watch in a keyspace until ctx is done. It ignores errors, because
// tests stop members on purpose.
func (n neighbors) generateLoad(ctx context.Context, name string) {
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"unix:" + n.socket}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithAuthority(name + "." + keyspaceDomain)},
	})
	if err != nil {
		return
	}
	defer c.Close()
	events := c.Watch(ctx, "", clientv3.WithPrefix())
	for i := 0; ctx.Err() == nil; i++ {
		call, cancel := context.WithTimeout(ctx, time.Second)
		if lease, err := c.Grant(call, 60); err == nil {
			_, _ = c.Put(call, fmt.Sprintf("k%d", i%100), strings.Repeat("v", 100), clientv3.WithLease(lease.ID))
			_, _ = c.Revoke(call, lease.ID)
		}
		cancel()
		for pause := time.After(putInterval); pause != nil; {
			select {
			case _, ok := <-events:
				if !ok {
					events = nil // the context is done, or the watch has failed
				}
			case <-pause:
				pause = nil
			}
		}
	}
}
