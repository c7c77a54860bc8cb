package service

import (
	"context"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/sys/pace"
)

func failure[T any](_ T, err error) error { return err }

// hashes returns functions that call the Hash and HashKV RPCs.
func hashes(s *Keyspace) map[string]func(context.Context) error {
	m := &maintenanceServer{Keyspace: s}
	return map[string]func(context.Context) error{
		"Hash":   func(ctx context.Context) error { return failure(m.Hash(ctx, &pb.HashRequest{})) },
		"HashKV": func(ctx context.Context) error { return failure(m.HashKV(ctx, &pb.HashKVRequest{})) },
	}
}

func TestHashesArePaced(t *testing.T) {
	s, store := newTestKeyspace(t)
	for i := range 15_000 { // enough keys that hashing takes at least three steps
		store.Put(fmt.Sprint(i), "v")
	}
	for name, hash := range hashes(s) {
		select {
		case <-pace.LongTaskSignal():
		default:
		}
		if err := hash(t.Context()); err != nil {
			t.Error(err)
		}
		if len(pace.LongTaskSignal()) == 0 {
			t.Errorf("%s never calls its Pacer", name)
		}
	}
}

// Only one hash per keyspace runs at a time, and the member hashes only a few keyspaces concurrently.
func TestHashConcurrencyLimits(t *testing.T) {
	s, _ := newTestKeyspace(t)
	other := s.member.NewKeyspace(s.backend, nil, s.limits, nil)
	for name, hash := range hashes(s) {
		check := func(when string, hash func(context.Context) error, want codes.Code) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			if want == codes.OK {
				ctx = t.Context()
			}
			defer cancel()
			if err := hash(ctx); status.Code(err) != want {
				t.Errorf("%s %s: %v", name, when, err)
			}
		}
		s.hashLock <- struct{}{}
		check("beside another hash of the same keyspace", hash, codes.DeadlineExceeded)
		check("beside a hash of another keyspace", hashes(other)[name], codes.OK)
		<-s.hashLock
		for range maxConcurrentHashes {
			s.member.hashSemaphore <- struct{}{}
		}
		check("beside too many", hash, codes.DeadlineExceeded)
		check("beside too many", hashes(other)[name], codes.DeadlineExceeded)
		for range maxConcurrentHashes {
			<-s.member.hashSemaphore
		}
		check("alone", hash, codes.OK)
	}
}
