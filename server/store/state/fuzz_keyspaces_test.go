package state

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
)

// These are the keyspaces of fuzzMachine. One is open, and the other is importing.
const (
	fuzzOpen    = firstKeyspace
	fuzzFilling = firstKeyspace + 1
)

// makeKeyspaces gives fuzzMachine its keyspaces.
func (m *testMachine) makeKeyspaces() {
	m.t.Helper()
	m.must(NewCreateKeyspaceCommand("open", KeyspaceSettings{QuotaBytes: 5}, false))
	m.must(NewCreateKeyspaceCommand("filling", KeyspaceSettings{}, true))
	m.must(NewImportRowsCommand(fuzzFilling, importChunk(m.t, fuzzFilling, 0, 2)))
	m.runIn(fuzzOpen, KindLeaseGrant, &pb.LeaseGrantRequest{ID: 1, TTL: 60})
	m.runIn(fuzzOpen, KindPut, &pb.PutRequest{Key: []byte("a"), Value: []byte("v"), Lease: 1})
}

// The two highest bits of the fuzzed kind byte select one of these keyspaces. The last keyspace does not
// exist.
var fuzzKeyspaces = [4]KeyspaceID{DefaultKeyspace, fuzzOpen, fuzzFilling, firstKeyspace + 9}

const fuzzKeyspaceShift = 6

// fuzzCommand is the command for a fuzzed kind and body.
func fuzzCommand(kind uint8, body []byte) Command {
	return Command{Keyspace: fuzzKeyspaces[kind>>fuzzKeyspaceShift], Kind: CommandKind(kind & (1<<fuzzKeyspaceShift - 1)), Body: body}
}

// addKeyspaceCommands adds pairs of commands for keyspaces to the corpus of FuzzApply.
func addKeyspaceCommands(f *testing.F) {
	put, err := proto.Marshal(&pb.PutRequest{Key: []byte("a"), Value: []byte("w"), Lease: 1})
	if err != nil {
		f.Fatal(err)
	}
	for of := range uint8(len(fuzzKeyspaces)) {
		f.Add(uint8(KindPut)|of<<fuzzKeyspaceShift, put, uint8(KindLeaseRevoke)|of<<fuzzKeyspaceShift, []byte("\x08\x01"))
	}
	again := NewCreateKeyspaceCommand("open", KeyspaceSettings{ClientCA: []byte("ca")}, true)
	for _, pair := range [][2]Command{
		{NewDeleteKeyspaceCommand(fuzzOpen), again},
		{NewSetSettingsCommand("open", KeyspaceSettings{MaxWatchers: -1}), NewDeleteKeyspaceCommand(fuzzOpen)},
		{NewChangeSettingsCommand("open", SettingsChange{QuotaBytes: new(int64), ClientCA: []byte("ca")}), again},
		{NewImportRowsCommand(fuzzFilling, importChunk(f, fuzzFilling, 2, 2)), NewFinishImportCommand(fuzzFilling)},
		{NewFinishImportCommand(fuzzFilling), NewImportRowsCommand(fuzzFilling, ImportChunk{})},
		{again, NewFinishImportCommand(fuzzFilling + 1)},
		{NewDeleteKeyspaceAtRevCommand(fuzzOpen, 7), again},
		{NewRestoreKeyspaceCommand(fuzzOpen), NewFinishImportCommand(fuzzFilling + 1)},
		{NewSoftDeleteKeyspaceCommand(fuzzOpen, 7, time.UnixMilli(9)), NewUndeleteKeyspaceCommand(fuzzOpen, "again")},
		{
			NewSoftDeletePlacementCommand(7, &KeyspaceInfo{ID: fuzzOpen, DeletedAtUnixMillis: 9}),
			NewPlaceKeyspaceCommand(8, &KeyspaceInfo{ID: fuzzOpen, Name: "again"}),
		},
		{
			NewSoftDeleteKeyspaceCommand(fuzzOpen, 7, time.UnixMilli(9)),
			NewPurgeKeyspaceCommand(&KeyspaceInfo{ID: fuzzOpen, DeletedAtUnixMillis: 9}),
		},
	} {
		f.Add(uint8(pair[0].Kind), pair[0].Body, uint8(pair[1].Kind), pair[1].Body)
	}
}

// putCatalog adds the rows of a keyspace catalog to b.
func putCatalog(b *engine.Batch, c *catalogRows) {
	if c.lastKeyspaceID != 0 {
		putLastKeyspaceID(b, testGroup.Prefix(), c.lastKeyspaceID)
	}
	for i := range c.keyspaceInfos {
		putKeyspaceInfo(b, testGroup.Prefix(), &c.keyspaceInfos[i])
	}
	for _, id := range c.keyspaceIDsToPurge {
		b.Put(engine.MetaSpace, rowKey(testGroup.Prefix(), pendingPurgeRowPrefix, uint64(id)), []byte{rowFormatVersion})
	}
	for _, f := range c.deletedByName {
		putDeletedKeyspaceRecord(b, testGroup.Prefix(), f)
	}
}

// sampleCatalog has a row of each kind.
var sampleCatalog = catalogRows{
	lastKeyspaceID: firstKeyspace + 5, keyspaceIDsToPurge: []KeyspaceID{firstKeyspace},
	deletedByName: deletedKeyspacesByName{"two": {id: firstKeyspace, name: "two", lastRev: 7, deletionRaftIndex: 3}},
	keyspaceInfos: []KeyspaceInfo{
		{ID: firstKeyspace + 1, Name: "one", Importing: true, Settings: KeyspaceSettings{QuotaBytes: -1, ClientCA: []byte("ca")}},
		{ID: firstKeyspace + 2, Name: "one", DeletedAtUnixMillis: 5},
	},
}
