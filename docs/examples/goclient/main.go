// Goclient uses MetaStore through etcd's Go client: it writes a key, updates it in a transaction, and watches the
// update. docs/operate/connect.md shows how to run it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	key     = "/example/greeting"
	timeout = 30 * time.Second
)

func main() {
	var certs transport.TLSInfo
	endpoints := flag.String("endpoints", "127.0.0.1:2379", "Comma-separated list of client URLs.")
	flag.StringVar(&certs.TrustedCAFile, "cacert", "", "CA bundle that verifies the members. Enables TLS.")
	flag.StringVar(&certs.CertFile, "cert", "", "Client certificate.")
	flag.StringVar(&certs.KeyFile, "key", "", "Private key for --cert.")
	flag.Parse()

	if err := run(strings.Split(*endpoints, ","), certs); err != nil {
		log.Fatal(err)
	}
}

func run(endpoints []string, certs transport.TLSInfo) error {
	client, err := connect(endpoints, certs)
	if err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	defer func() { _ = client.Close() }() // the process exits next

	// Without a deadline, a request waits for as long as no endpoint is reachable.
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	put, err := client.Put(ctx, key, "hello")
	if err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	fmt.Printf("wrote %s at revision %d\n", key, put.Header.Revision)

	if err := updateIfUnchanged(ctx, client, put.Header.Revision); err != nil {
		return fmt.Errorf("update %s: %w", key, err)
	}
	if err := printNextChange(ctx, client, put.Header.Revision); err != nil {
		return fmt.Errorf("watch %s: %w", key, err)
	}
	return nil
}

func connect(endpoints []string, certs transport.TLSInfo) (*clientv3.Client, error) {
	config := clientv3.Config{
		Endpoints: endpoints,
		// Without keepalives, the client keeps sending requests to a frozen member.
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 3 * time.Second,
	}
	if certs.TrustedCAFile != "" {
		// This configuration rereads the client certificate at each handshake, so a renewal needs no restart.
		tlsConfig, err := certs.ClientConfig()
		if err != nil {
			return nil, err
		}
		config.TLS = tlsConfig
	}
	return clientv3.New(config)
}

// updateIfUnchanged is a compare-and-swap. Unlike a plain put, it is safe to repeat after a timeout.
func updateIfUnchanged(ctx context.Context, client *clientv3.Client, revision int64) error {
	response, err := client.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).
		Then(clientv3.OpPut(key, "hello again")).
		Commit()
	if err != nil {
		return err
	}
	if !response.Succeeded {
		return errors.New("another client has changed the key")
	}
	return nil
}

// printNextChange prints the first change after a revision, even if it happened before the watch began.
func printNextChange(ctx context.Context, client *clientv3.Client, revision int64) error {
	// WithRequireLeader makes the watch fail instead of falling silent if its member is cut off.
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	for response := range client.Watch(ctx, key, clientv3.WithRev(revision+1)) {
		// After rpctypes.ErrCompacted, a long-running client reads its keys again and watches from that revision.
		if err := response.Err(); err != nil {
			return err
		}
		if len(response.Events) > 0 {
			kv := response.Events[0].Kv
			fmt.Printf("%s changed to %q at revision %d\n", kv.Key, kv.Value, kv.ModRevision)
			return nil
		}
	}
	return ctx.Err()
}
