package driver

import (
	"testing"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// If a snapshot replaces a keyspace's state while its first watcher is being registered, the watcher gets the
// events of the new state.
func TestAHubBeginsWithTheNewestState(t *testing.T) {
	with := func(puts int) (*Host, *state.Keyspace) {
		h := newHost(t, memdisk.New(1), 1, 1)
		h.Start(&nobody{}, nil)
		t.Cleanup(h.Close)
		if err := h.do(t.Context(), state.CreateKeyspace("one", state.KeyspaceSettings{}, false)); err != nil {
			t.Fatal(err)
		}
		k := h.Machine().Find("one")
		for range puts {
			c := put(t, "k")
			c.Keyspace = k.ID()
			if err := h.do(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		return h, k
	}
	h, old := with(0)
	_, replacing := with(3)
	states := []*state.Keyspace{old, replacing}
	hub := h.c.Groups.hubs.hubFor(func() (k *state.Keyspace) {
		k, states = states[0], states[1:]
		return k
	}, old.ID())
	if got, want := hub.Rev(), replacing.KV().Rev(); got != want || got == old.KV().Rev() {
		t.Errorf("the hub is at revision %d, the newest state at %d", got, want)
	}
}

// A snapshot may change keyspace settings although its state has the same catalog change count as the old
// one.
func TestASnapshotChangesKeyspaces(t *testing.T) {
	h, other := newHost(t, memdisk.New(1), 1, 1), newHost(t, memdisk.New(2), 1, 1)
	g := h.c.Groups
	g.hubs.noteCatalog()
	changed := g.KeyspacesChanged()
	g.hubs.noteCatalog()
	select {
	case <-changed:
		t.Fatal("nothing has changed yet")
	default:
	}
	if h.Machine().CatalogChanges() != other.Machine().CatalogChanges() {
		t.Fatal("the numbers differ: this test shows nothing")
	}
	h.machine.Store(other.Machine())
	g.hubs.noteCatalog()
	select {
	case <-changed:
	default:
		t.Error("nobody hears of the new settings")
	}
}
