package backup

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/history"
	"metastore.io/metastore/server/backup/keyrecovery"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/node/config"
)

// modelChange is a put, or a deletion if value is empty.
type modelChange struct {
	key, value string
	revision   int64
}

// historyModel makes random writes, and remembers them.
type historyModel struct {
	t       *testing.T
	random  *rand.Rand
	client  *clientv3.Client
	changes []modelChange
}

func (m *historyModel) revision() int64 { return m.changes[len(m.changes)-1].revision }

func (m *historyModel) randomKey() string {
	return fmt.Sprintf("/%c/%d", 'a'+m.random.IntN(2), m.random.IntN(5))
}

func (m *historyModel) write(n int) {
	for range n {
		key := m.randomKey()
		if _, exists := m.keysAt(1 << 62)[key]; exists && m.random.IntN(2) == 0 {
			r, err := m.client.Delete(m.t.Context(), key)
			must(m.t)(nil, err)
			m.changes = append(m.changes, modelChange{key, "", r.Header.Revision})
			continue
		}
		value := fmt.Sprint(m.random.Int(), strings.Repeat("\x00\n", m.random.IntN(3000)))
		r, err := m.client.Put(m.t.Context(), key, value)
		must(m.t)(nil, err)
		m.changes = append(m.changes, modelChange{key, value, r.Header.Revision})
	}
}

func (m *historyModel) keysAt(revision int64) map[string]modelChange {
	keys := map[string]modelChange{}
	for _, c := range m.changes {
		if c.revision <= revision {
			keys[c.key] = c
		}
	}
	maps.DeleteFunc(keys, func(_ string, c modelChange) bool { return c.value == "" })
	return keys
}

// check compares a source with the model, between two random revisions of those that it has.
func (m *historyModel) check(source history.Source, oldest, newest int64) {
	t := m.t
	t.Helper()
	since := oldest + m.random.Int64N(newest-oldest+1)
	until := since + m.random.Int64N(newest-since+1)
	q := history.Query{Since: history.Point{Revision: since}, Until: history.Point{Revision: until}}
	key := m.randomKey()
	before, after := m.keysAt(since), m.keysAt(until)

	var wantChanges, gotChanges []string
	if c, ok := before[key]; ok {
		wantChanges = append(wantChanges, fmt.Sprint(c.revision, len(c.value)))
	}
	wantDiff := map[string]history.Kind{}
	for _, c := range m.changes {
		if c.revision <= since || c.revision > until {
			continue
		}
		if c.key == key {
			wantChanges = append(wantChanges, fmt.Sprint(c.revision, len(c.value)))
		}
		if strings.HasPrefix(c.key, "/a/") {
			wantDiff[c.key] = map[[2]bool]history.Kind{
				{false, true}: history.Created, {true, true}: history.Changed, {true, false}: history.Deleted, {}: history.Temporary,
			}[[2]bool{before[c.key].value != "", after[c.key].value != ""}]
		}
	}

	q.Selector = history.Selector{Keys: map[string]bool{key: true}}
	entries, coverage, err := history.Changes(t.Context(), source, q, 0)
	must(t)(nil, err)
	for _, e := range entries {
		gotChanges = append(gotChanges, fmt.Sprint(e.Revision, e.SizeBytes))
	}
	if !slices.Equal(gotChanges, wantChanges) || coverage.Start.Revision != since || coverage.End.Revision != until {
		t.Fatalf("%+v: the history of %s from %d to %d is %q, want %q", coverage, key, since, until, gotChanges, wantChanges)
	}

	q.Selector = history.Selector{HasPrefix: true, Prefix: "/a/"}
	differences, _, err := history.Diff(t.Context(), source, q)
	must(t)(nil, err)
	gotDiff := map[string]history.Kind{}
	for _, d := range differences {
		gotDiff[d.Key] = d.Kind
	}
	if !maps.Equal(gotDiff, wantDiff) {
		t.Fatalf("%s: the diff from %d to %d is %v, want %v", coverage.Source, since, until, gotDiff, wantDiff)
	}
}

// recoverKeys recovers /a/, compares the store with the model, and adds the writes to the model.
func (m *historyModel) recoverKeys(source history.Source, oldest, until int64) {
	t := m.t
	t.Helper()
	current := m.keysAt(m.revision())
	want := maps.Clone(current)
	candidates := m.keysAt(max(oldest, until))
	for _, c := range m.changes {
		if until == 0 && c.revision > oldest && c.value != "" {
			candidates[c.key] = c
		}
	}
	for key, c := range candidates {
		if _, exists := current[key]; strings.HasPrefix(key, "/a/") && (!exists || until != 0) {
			want[key] = c
		}
	}
	o := keyrecovery.Options{Source: source, Live: history.Live{Client: m.client}, Overwrite: until != 0, Root: "/registry/"}
	o.Selector = history.Selector{HasPrefix: true, Prefix: "/a/"}
	o.Until.Revision = until
	plan, err := keyrecovery.NewPlan(t.Context(), o)
	must(t)(nil, err)
	must(t)(nil, plan.Apply(t.Context(), &keyrecovery.Record{Writer: io.Discard, Sync: func() error { return nil }}))

	r, err := m.client.Get(t.Context(), "/", clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortAscend))
	must(t)(nil, err)
	for _, kv := range r.Kvs {
		if string(kv.Value) != want[string(kv.Key)].value {
			t.Fatalf("%s until %d: %s is %.20q, want %.20q", plan.Coverage.Source, until, kv.Key, kv.Value, want[string(kv.Key)].value)
		}
		if kv.ModRevision > m.revision() {
			m.changes = append(m.changes, modelChange{string(kv.Key), string(kv.Value), kv.ModRevision})
		}
	}
	if len(r.Kvs) != len(want) {
		t.Fatalf("%s until %d: the store has %d keys, want %d", plan.Coverage.Source, until, len(r.Kvs), len(want))
	}
}

func openHistory(t *testing.T, dest, name, keyspace string) history.Source {
	t.Helper()
	source, err := OpenHistory(t.Context(), HistoryOptions{Name: name, Source: destination.Location{URL: dest}, Keyspace: keyspace})
	must(t)(nil, err)
	return source
}

func TestHistoryDiffAndRecoverMatchAModel(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			dest := t.TempDir()
			endpoint, client := startMember(t, 0)
			m := &historyModel{t: t, random: rand.New(rand.NewPCG(seed, 0)), client: client}
			archiver := startArchiver(t, archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}}))
			archiver.flushedPoint()
			archive := openHistory(t, dest, "all", "")
			compacted := int64(1)
			for round := range 8 {
				m.write(15)
				if round%3 == 1 {
					archiver.BeginBaseSnapshot(t.Context())
					m.write(3)
				}
				archiver.flushedPoint()
				if round%2 == 1 {
					compacted += 1 + m.random.Int64N(m.revision()-compacted)
					must(t)(client.Compact(t.Context(), compacted, clientv3.WithCompactPhysical()))
				}
				name := fmt.Sprint("backup-", round)
				take(t, endpoint, name, dest, nil)
				sources := []history.Source{archive, history.Live{Client: client}, openHistory(t, dest, name, "")}
				oldest := []int64{1, compacted, compacted}
				for i := range 3 * len(sources) {
					m.check(sources[i%3], oldest[i%3], m.revision())
				}
				i := round % 3
				m.recoverKeys(sources[i], oldest[i], int64(round/3%2)*(oldest[i]+m.random.Int64N(m.revision()-oldest[i]+1)))
			}
			archiver.flushedPoint()
			m.checkAcrossRestore(dest, archiver)
		})
	}
}

// checkAcrossRestore restores an earlier revision into a new cluster, which the archive then follows.
func (m *historyModel) checkAcrossRestore(dest string, archiver *testArchiver) {
	t := m.t
	abandoned := m.revision()
	restoredTo := abandoned / 2
	o := restoreOptions("all", dest, t.TempDir()+"/data")
	withTarget(pitr.RecoveryTarget{Revision: restoredTo})(&o)
	must(t)(Restore(t.Context(), o))
	endpoint, client := startMember(t, 0, func(c *config.Config) { c.DataDir = o.MemberConfig.DataDir })
	m.client = client
	archiver.start(archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}}))
	archiver.flushedPoint()

	lost, restored := m.keysAt(abandoned), m.keysAt(restoredTo)
	archive := openHistory(t, dest, "all", "")
	q := history.Query{Selector: history.Selector{HasPrefix: true}}
	q.Since.Time = archiver.NewestRecoveryPointTime.Add(-time.Second / 2)
	differences, coverage, err := history.Diff(t.Context(), archive, q)
	must(t)(nil, err)
	if len(coverage.Gaps) != 1 || !coverage.Gaps[0].Restored || coverage.Gaps[0].From.Revision != abandoned {
		t.Fatalf("the gaps are %+v", coverage.Gaps)
	}
	for _, d := range differences {
		if !d.InGap || lost[d.Key] == restored[d.Key] || d.SizeBytes != len(restored[d.Key].value) {
			t.Errorf("the restore has not caused %+v", d)
		}
		delete(lost, d.Key)
		delete(restored, d.Key)
	}
	if !maps.Equal(lost, restored) {
		t.Errorf("the diff lacks changes of the restore: %v", differences)
	}

	// Keys that exist only in the abandoned history can be recovered, too.
	want := map[string]modelChange{}
	for _, c := range m.changes {
		if _, exists := m.keysAt(restoredTo)[c.key]; !exists && c.value != "" {
			want[c.key] = c
		}
	}
	plan, err := keyrecovery.NewPlan(t.Context(), keyrecovery.Options{
		Query: history.Query{Selector: q.Selector}, Source: archive, Live: history.Live{Client: client}, Root: "/registry/",
	})
	must(t)(nil, err)
	for _, i := range plan.Items {
		if i.Writes() && string(i.Value) != want[i.Key].value {
			t.Errorf("%s would get revision %d, want %d", i.Key, i.Revision, want[i.Key].revision)
		}
	}
	if n := plan.Count(keyrecovery.Create); n != len(want) {
		t.Errorf("the plan creates %d keys, want %d", n, len(want))
	}
}

func TestHistoryReportsCompactionsAndSelectsKeyspaces(t *testing.T) {
	t.Parallel()
	dest := t.TempDir()
	endpoint, client := startMember(t, 3)
	addKeyspace(t, endpoint, client, "shop", 1)
	archiver := startArchiver(t, archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}}))
	archiver.flushedPoint()
	must(t)(client.Delete(t.Context(), "k0"))
	must(t)(client.Put(t.Context(), "k1", "later"))
	r, err := client.Put(t.Context(), "k1", "latest")
	must(t)(nil, err)
	archiver.nextPoint() // the member delays a compaction for an archiver that lags
	must(t)(client.Compact(t.Context(), r.Header.Revision, clientv3.WithCompactPhysical()))
	take(t, endpoint, "nightly", dest, nil)

	q := history.Query{Selector: history.Selector{Keys: map[string]bool{"k0": true}}}
	for _, source := range []history.Source{history.Live{Client: client}, openHistory(t, dest, "nightly", "")} {
		if entries, c, err := history.Changes(t.Context(), source, q, 0); err != nil || len(entries) > 0 || !c.Truncated {
			t.Errorf("%+v has %v, %v", c, entries, err)
		}
		since := q
		since.Since.Revision = 2
		if _, _, err := history.Diff(t.Context(), source, since); err == nil || !strings.Contains(err.Error(), "compacted") {
			t.Errorf("a diff from before the compaction fails with %v", err)
		}
	}
	for _, name := range []string{"all", "nightly"} {
		entries, _, err := history.Changes(t.Context(), openHistory(t, dest, name, "shop"), q, 0)
		if err != nil || len(entries) != 1 || entries[0].SizeBytes != len("shop") {
			t.Errorf("the keyspace in %s has %v, %v", name, entries, err)
		}
		if _, _, err := history.Changes(t.Context(), openHistory(t, dest, name, "none"), q, 0); err == nil {
			t.Errorf("%s has a keyspace that never existed", name)
		}
	}
}
