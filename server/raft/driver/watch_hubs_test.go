package driver

import (
	"testing"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// If a snapshot replaces a keyspace's state while its first watcher is being registered, the watcher gets the
// events of the new state.
func TestHubStartsFromLatestState(t *testing.T) {
	with := func(puts int) (*Driver, *state.Keyspace) {
		d := newDriver(t, memdisk.New(1), 1, 1)
		d.Start(&noPeers{}, nil)
		t.Cleanup(d.Close)
		if err := d.execute(t.Context(), state.CreateKeyspace("one", state.KeyspaceSettings{}, false)); err != nil {
			t.Fatal(err)
		}
		k := d.Machine().Find("one")
		for range puts {
			c := put(t, "k")
			c.Keyspace = k.ID()
			if err := d.execute(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		return d, k
	}
	d, old := with(0)
	_, replacing := with(3)
	states := []*state.Keyspace{old, replacing}
	hub := d.cfg.Groups.hubs.hubFor(func() (k *state.Keyspace) {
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
	d, other := newDriver(t, memdisk.New(1), 1, 1), newDriver(t, memdisk.New(2), 1, 1)
	g := d.cfg.Groups
	g.hubs.checkCatalog()
	changed := g.KeyspacesChanged()
	g.hubs.checkCatalog()
	select {
	case <-changed:
		t.Fatal("nothing has changed yet")
	default:
	}
	if d.Machine().CatalogChanges() != other.Machine().CatalogChanges() {
		t.Fatal("the numbers differ: this test shows nothing")
	}
	d.machine.Store(other.Machine())
	g.hubs.checkCatalog()
	select {
	case <-changed:
	default:
		t.Error("nobody hears of the new settings")
	}
}
