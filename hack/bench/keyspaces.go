package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// keyspaceDomain is the --keyspace-domain of the members in the keyspace workloads.
const keyspaceDomain = "stores.test"

const (
	idleKeyspaceCount = 1000
	idleKeys          = 100
	idleTime          = 20 * time.Second
)

// inKeyspace returns a call option that routes a request to the named keyspace. With etcd, all tenants share
// a single store.
func (c *cluster) inKeyspace(name string) grpc.CallOption {
	if c.server.hasKeyspaces {
		return grpc.CallAuthority(name + "." + keyspaceDomain)
	}
	return grpc.EmptyCallOption{}
}

// createKeyspace creates a keyspace. It does nothing for etcd.
func (c *cluster) createKeyspace(ctx context.Context, conn *grpc.ClientConn, name string) error {
	if !c.server.hasKeyspaces {
		return nil
	}
	_, err := metastorepb.NewKeyspacesClient(conn).Create(ctx, &metastorepb.KeyspaceCreateRequest{Name: name})
	return err
}

// measureIdleStores measures the cost of an idle, isolated store with a few keys. For MetaStore that is one
// of many keyspaces in a member; for etcd it is a separate process.
func measureIdleStores(ctx context.Context, c *cluster) ([]figure, error) {
	m := c.members[0]
	count := idleKeyspaceCount
	var before idleUsage
	if c.server.hasKeyspaces {
		var err error
		if before, err = m.measureIdleUsage(ctx); err != nil {
			return nil, err
		}
	} else {
		count = 1
		extraMembers, err := c.server.start(ctx, 1, filepath.Join(c.dir, "store"), c.Pin)
		defer func() { stop(extraMembers) }()
		if err != nil {
			return nil, err
		}
		m = extraMembers[0]
	}
	conn, err := m.dial()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	for i := range count {
		if err := c.createKeyspace(ctx, conn, fmt.Sprint("idle-", i)); err != nil {
			return nil, err
		}
	}
	_, cpuAfterCreate, err := m.usage()
	if err != nil {
		return nil, err
	}
	for i := range count {
		if err := fillStore(ctx, conn, c.inKeyspace(fmt.Sprint("idle-", i))); err != nil {
			return nil, err
		}
	}
	after, err := m.measureIdleUsage(ctx)
	if err != nil {
		return nil, err
	}
	n := float64(count)
	return []figure{
		{"an idle store holds", (after.rssBytes - before.rssBytes) / n / 1e6, "MB"},
		{"an idle store takes", (after.cpuUtilization - before.cpuUtilization) / n * 100, "% of a core"},
		{"a new store takes", (cpuAfterCreate - before.cpuSeconds) / n * 1000, "ms of CPU"},
		{"stores", n, "in the process"},
	}, nil
}

// idleUsage is the resource usage of an idle process.
type idleUsage struct{ rssBytes, cpuUtilization, cpuSeconds float64 }

// measureIdleUsage forces a garbage collection, and then measures the member's resource usage over idleTime.
func (m *member) measureIdleUsage(ctx context.Context) (r idleUsage, err error) {
	if _, err := m.readRuntimeStats(ctx); err != nil {
		return r, err
	}
	time.Sleep(memoryReleaseTime)
	_, before, err1 := m.usage()
	time.Sleep(idleTime)
	bytes, after, err2 := m.usage()
	return idleUsage{bytes, (after - before) / idleTime.Seconds(), after}, errors.Join(err1, err2)
}

// fillStore puts idleKeys keys with 32-byte names and 256-byte values.
func fillStore(ctx context.Context, conn *grpc.ClientConn, route grpc.CallOption) error {
	txn := &pb.TxnRequest{}
	for i := range idleKeys {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "key-%028d", i), Value: make([]byte, 256)}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	_, err := pb.NewKVClient(conn).Txn(ctx, txn, route)
	return err
}
