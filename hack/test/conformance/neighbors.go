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

// neighborsWord, as the first argument, makes this program create keyspaces on a member and
// keep some of them busy.
const neighborsWord = "busy-neighbors"

// busyKeyspaces have clients while the suite runs.
var busyKeyspaces = []string{"busy-1", "busy-2"}

const (
	// A member prints readyLine when it serves clients, which tests wait for, and stopLine when it
	// is told to stop.
	readyLine      = "ready to serve client requests"
	stopLine       = "received signal; shutting down"
	createTimeout  = 10 * time.Second
	createInterval = 20 * time.Millisecond
	// putInterval keeps the neighbors busy, but leaves enough of a small machine to the tests.
	putInterval = 100 * time.Millisecond
)

// neighbors are the clients that run beside the suite.
type neighbors struct {
	// program is the server's binary, which also has the commands for keyspaces. The member
	// listens for them on socket.
	program, socket string
	// quota is the member's quota for its data; empty for the default.
	quota string
}

// run prints what the member prints, and ends with the member. It prints the ready line only
// when the keyspaces exist.
func (n neighbors) run(printed io.Reader) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	lines := bufio.NewReader(printed)
	for {
		line, err := lines.ReadString('\n')
		switch {
		case strings.Contains(line, readyLine):
			if err := n.createKeyspaces(ctx); err != nil {
				fmt.Println("conformance:", err)
			}
			for _, name := range busyKeyspaces {
				go n.keepBusy(ctx, name)
			}
		case strings.Contains(line, stopLine):
			cancel() // the member waits until its clients are gone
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
	if n.quota != "" { // the suite expects this quota for its keyspace
		settings = []string{"--quota-bytes=" + n.quota}
	}
	if there, err := n.create(ctx, suiteKeyspace, settings...); there || err != nil {
		return err
	}
	for _, name := range busyKeyspaces {
		if _, err := n.create(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// create tries again for a while: a member prints that it is ready a moment before it listens,
// and there may be no leader.
func (n neighbors) create(ctx context.Context, name string, settings ...string) (there bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, createTimeout)
	defer cancel()
	args := append([]string{"keyspace", "create", name, "--endpoints=unix:" + n.socket}, settings...)
	for {
		out, err := exec.CommandContext(ctx, n.program, args...).CombinedOutput()
		if err == nil || strings.Contains(string(out), "already") {
			return err != nil, nil
		}
		select {
		case <-time.After(createInterval):
		case <-ctx.Done():
			return false, fmt.Errorf("create the keyspace %s: %w: %s", name, err, out)
		}
	}
}

// keepBusy puts, watches and leases keys of a keyspace until the context ends. Errors do not
// matter: tests stop members.
func (n neighbors) keepBusy(ctx context.Context, name string) {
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
					events = nil // the context has ended, or the watch has failed
				}
			case <-pause:
				pause = nil
			}
		}
	}
}
