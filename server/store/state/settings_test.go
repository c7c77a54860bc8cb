package state

import (
	"errors"
	"testing"
)

// TestChangeKeyspace: a change leaves all other settings as they are, also those that the same entry
// changes.
func TestChangeKeyspace(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			m := openMachine(t, opener, dir)
			m.bootstrap()
			m.must(CreateKeyspace("one", KeyspaceSettings{Watchers: 9, HistorySeconds: 7, ClientCA: []byte("ca")}, false))
			quota, rate, history := int64(-1), int64(0), int64(60)
			m.runAll(
				ChangeKeyspace("one", SettingsChange{QuotaBytes: &quota}),
				ChangeKeyspace("one", SettingsChange{HistorySeconds: &history}),
				ChangeKeyspace("one", SettingsChange{}),
				ChangeKeyspace("one", SettingsChange{RequestsPerSecond: &rate, ClientCA: []byte{}}),
			)
			if r := m.runAll(ChangeKeyspace("two", SettingsChange{})).Entries[0].Results[0]; !errors.Is(r.Err, ErrKeyspaceNotFound) {
				t.Errorf("a keyspace that is not there: %v", r.Err)
			}
			if r := m.runAll(Command{Kind: KindKeyspaceChange, Body: []byte("\x03one\x20")}).Entries[0].Results[0]; !errors.Is(r.Err, ErrMalformed) {
				t.Errorf("an unknown setting: %v", r.Err)
			}
			check := func() {
				t.Helper()
				want := KeyspaceSettings{QuotaBytes: -1, Watchers: 9, HistorySeconds: 60}
				if got := m.Find("one").Info().Settings; !got.Equal(want) {
					t.Errorf("got %+v, want %+v", got, want)
				}
			}
			check()
			if _, err := m.Flush(); err != nil {
				t.Fatal(err)
			}
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
			m = openMachine(t, opener, dir)
			check()
		})
	}
}
