package top

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

var update = flag.Bool("update", false, "record the test data")

var alone = Cluster{Members: []state.Member{{ID: 1}}, LocalID: 1}

// sampleDuring takes a sample while load runs. It must be called in a synctest bubble.
func sampleDuring(t *testing.T, c *Collector, cluster Cluster, keyspace string, load func()) *metastorepb.TopResponse {
	t.Helper()
	go func() {
		time.Sleep(time.Millisecond)
		load()
	}()
	r, err := c.SampleCluster(t.Context(), cluster, keyspace, &metastorepb.TopRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if c.IsSampling() {
		t.Error("the member still counts")
	}
	return r
}

func TestFloodKeepsTablesBoundedAndHeavyHitters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flood = 30_000
		c := new(Collector)
		random := testseed.Rand(t)
		r := sampleDuring(t, c, alone, "", func() {
			tables := (*c.running.Load())[0].tables
			for i := range flood {
				key := fmt.Appendf(nil, "/r/example.org/reports/%d/%d/x", random.Int(), i)
				c.Record(Client{Keyspace: "k", User: "flood", Address: fmt.Sprint(i)}, key,
					Load{Requests: 1, ReceivedBytes: random.Int64N(100)})
				if i >= flood/2 && i%10 == 0 { // a client that starts late
					c.Record(Client{Keyspace: "k", User: "late", Address: "a"}, []byte("/r/maps/hot"), Load{Requests: 1})
				}
				if i == 5000 {
					c.Record(Client{Keyspace: "k", User: "lister", Address: "b"}, []byte("/r/pods/"),
						Load{Requests: 1, SentBytes: 500_000})
				}
				if n := max(len(tables.Prefixes), len(tables.Clients)); n > maxTableRows {
					t.Errorf("a table has %d rows", n)
					return
				}
			}
		})
		got := map[string]int64{}
		for _, row := range append(r.Prefixes, r.Clients...) {
			got[row.Prefix+row.User+row.Address] = row.Load.Requests
		}
		want := map[string]int64{
			"/r/example.org/reports/": flood, "/r/maps/hot": flood / 20, "/r/pods/": 1,
			"flood": flood, "latea": flood / 20, "listerb": 1,
		}
		for name, n := range want {
			if got[name] > n || got[name] < n-n/100 {
				t.Errorf("%s has %d requests, want %d; all rows: %v", name, got[name], n, got)
			}
		}
		if r.Total.Requests != flood+flood/20+1 || len(r.Clients) > defaultLimit {
			t.Errorf("got %v", r)
		}
	})
}

func TestMissingMembersAreNamedAndTenantsSeeOnlyTheirOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, peer := new(Collector), new(Collector)
		cluster := Cluster{Members: []state.Member{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}, LocalID: 1}
		cluster.CallPeer = func(ctx context.Context, id uint64, request []byte) ([]byte, error) {
			switch id {
			case 2:
				return peer.ServePeer(ctx, request)
			case 3:
				return nil, ErrOlderVersion
			}
			<-ctx.Done()
			return nil, errors.New("secret address")
		}
		for keyspace, requests := range map[string]int64{"": 6, "a": 4} {
			r := sampleDuring(t, local, cluster, keyspace, func() {
				for _, c := range []*Collector{local, peer} {
					c.Record(Client{Keyspace: "a", User: "u"}, []byte("\x1b\xff"), Load{Requests: 1})
					c.Record(Client{Keyspace: "a", User: "secret", IsOutsider: true}, nil, Load{Requests: 1})
					c.Record(Client{Keyspace: "b"}, []byte("secret"), Load{Requests: 1})
				}
			})
			if r.Total.Requests != requests || r.Prefixes[0].Prefix != `\x1b\xff` || r.Members[1].Error != "" ||
				r.Members[2].Error != ErrOlderVersion.Error() || r.Members[3].Error == "" ||
				strings.Contains(r.String(), "secret") != (keyspace == "") {
				t.Errorf("keyspace %q: %v", keyspace, r)
			}
		}
	})
}

func TestTenantCannotUseUpTheSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(Collector)
		for range maxSamplesPerScope {
			go c.sample(t.Context(), "a", time.Hour)
		}
		synctest.Wait()
		for keyspace, want := range map[string]codes.Code{"a": codes.ResourceExhausted, "b": codes.OK, "": codes.OK} {
			_, err := c.SampleCluster(t.Context(), alone, keyspace, &metastorepb.TopRequest{})
			if status.Code(err) != want {
				t.Errorf("keyspace %q: %v, want %v", keyspace, err, want)
			}
		}
	})
}

func TestRecordedPeerSampleDecodes(t *testing.T) {
	const file = "testdata/sample-v1.gob"
	row, load := name{"k", "/p/", "u", "a"}, Load{1, 2, 3, 4, 5, 6, 7, 8, 9}
	if b, _ := encode(tables{table{row: load}, table{row: load}, table{row: load}}); *update {
		if err := os.WriteFile(file, b, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	cluster := Cluster{CallPeer: func(context.Context, uint64, []byte) ([]byte, error) { return os.ReadFile(file) }}
	got, err := cluster.samplePeer(t.Context(), 2, peerRequest{})
	if err != nil || got.Prefixes[row] != load || got.Clients[row] != load || got.Keyspaces[row] != load {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestKeysAndRangesMapToBoundedPrefixes(t *testing.T) {
	long := strings.Repeat("x", 300)
	for _, c := range [][3]string{
		{"/a/k", "", "/a/k"}, {"/a/", "/a0", "/a/"}, {"/a/page2\x00", "/a0", "/a/"}, {"/a/b", "/a/x", "/a/"},
		{"/a/", "\x00", ""}, {"", "", ""}, {"/a/" + long, "", "/a/"}, {long, "", ""},
		{strings.Repeat("a/", 20), "", strings.Repeat("a/", maxKeyDepth)},
	} {
		if got := limitKey(RangePrefix([]byte(c[0]), []byte(c[1]))); got == nil || string(got) != c[2] {
			t.Errorf("%q to %q: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
