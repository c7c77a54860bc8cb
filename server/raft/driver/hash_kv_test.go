package driver

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"testing"
	"time"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// Hashing many keys stops when the context is canceled, so that it does not delay a shutdown.
func TestHashStopsOnCancel(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	defer d.Close()
	var puts []state.Command
	for i := range 5000 {
		puts = append(puts, put(t, strconv.Itoa(i)))
	}
	if _, err := d.Machine().Apply([]state.Entry{{Index: 2, Term: 1, Commands: puts}}); err != nil {
		t.Fatal(err)
	}
	if _, err := d.KeysHash(t.Context(), 0); err != nil {
		t.Error(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := d.KeysHash(ended, 0); !errors.Is(err, context.Canceled) {
		t.Errorf("a hash ends with %v", err)
	}
	d.hashKVSemaphore <- struct{}{}
	if _, err := d.KeysHash(ended, 0); !errors.Is(err, context.Canceled) {
		t.Errorf("a hash that waits for another one ends with %v", err)
	}
}

// slowHashPeers is a transport to members that are slow at hashing, and respond to other requests unless they
// are unresponsive.
type slowHashPeers struct {
	noPeers
	takes        time.Duration
	unresponsive bool
}

func (s *slowHashPeers) Call(ctx context.Context, _ uint64, kind string, _ []byte) ([]byte, error) {
	if kind != peerCallHashKV && !s.unresponsive {
		return []byte("{}"), nil
	}
	select {
	case <-time.After(s.takes):
		return json.Marshal(peerCallResponse{Hash: &KeysHash{Hash: 7}})
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// A peer's hash may take longer than the request timeout.
func TestHashOfManyKeys(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	defer d.Close()
	d.cfg.RequestTimeout = 20 * time.Millisecond
	if a, err := d.fetchPeerHash(t.Context(), &slowHashPeers{takes: 10 * d.cfg.RequestTimeout}, 2, hashKVRequest{}); err != nil ||
		a.Hash != 7 {
		t.Errorf("%+v, %v", a, err)
	}
	if _, err := d.fetchPeerHash(t.Context(), &slowHashPeers{takes: time.Hour, unresponsive: true}, 2,
		hashKVRequest{}); !errors.Is(err, errPeerUnresponsive) {
		t.Errorf("the hash of a peer that answers nothing: %v", err)
	}
}
