// Command etcdsnapshots records a snapshot of a given etcd binary, together with its responses to a set of
// reads. The test that restores snapshots of older etcd versions uses both. `make etcd-snapshots` builds
// those versions and runs this command.
package main

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"metastore.io/metastore/hack/test/freeport"
)

func main() {
	binary := flag.String("etcd", "", "path to the etcd binary")
	out := flag.String("out", "", "output path, to which .db.gz and .json are appended")
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	if err := run(ctx, *binary, *out); err != nil {
		fmt.Fprintln(os.Stderr, "etcdsnapshots: "+err.Error())
		os.Exit(1)
	}
}

func run(ctx context.Context, binary, out string) (err error) {
	dir, err := os.MkdirTemp("", "etcdsnapshots")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	client := freeport.On("127.0.0.1")
	peer := freeport.On("127.0.0.1")
	etcd := exec.CommandContext(ctx, binary, "--name=old", "--data-dir="+dir+"/data", "--log-level=error",
		"--listen-client-urls=http://"+client, "--advertise-client-urls=http://"+client,
		"--listen-peer-urls=http://"+peer, "--initial-advertise-peer-urls=http://"+peer, "--initial-cluster=old=http://"+peer)
	etcd.Stderr = os.Stderr
	if err := etcd.Start(); err != nil {
		return err
	}
	defer func() { _ = etcd.Process.Kill(); _ = etcd.Wait() }() // the exit status does not matter
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{client}, DialTimeout: time.Minute, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	f := filler{ctx: ctx, c: c}
	f.fill()
	if f.err != nil {
		return fmt.Errorf("write the test data: %w", f.err)
	}
	a, err := readResponses(ctx, c, client, f)
	if err != nil {
		return fmt.Errorf("read the expected responses: %w", err)
	}
	if err := writeJSON(out+".json", a); err != nil {
		return err
	}
	return saveSnapshot(ctx, c, out+".db.gz")
}

func writeJSON(name string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return os.WriteFile(name, append(b, '\n'), 0o644)
}

func saveSnapshot(ctx context.Context, c *clientv3.Client, name string) (err error) {
	r, err := c.Snapshot(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	z, err := gzip.NewWriterLevel(f, gzip.BestCompression)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	_, err = io.Copy(z, r)
	return errors.Join(err, z.Close(), f.Close())
}
