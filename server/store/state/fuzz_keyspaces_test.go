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
	m.must(CreateKeyspace("open", KeyspaceSettings{QuotaBytes: 5}, false))
	m.must(CreateKeyspace("filling", KeyspaceSettings{}, true))
	m.must(ImportRows(fuzzFilling, importChunk(m.t, fuzzFilling, 0, 2)))
	m.runIn(fuzzOpen, KindLeaseGrant, &pb.LeaseGrantRequest{ID: 1, TTL: 60})
	m.runIn(fuzzOpen, KindPut, &pb.PutRequest{Key: []byte("a"), Value: []byte("v"), Lease: 1})
}

// The two highest bits of a fuzzed kind choose one of these keyspaces. The last one does not
// exist.
var fuzzKeyspaces = [4]KeyspaceID{DefaultKeyspace, fuzzOpen, fuzzFilling, firstKeyspace + 9}

const fuzzKeyspaceShift = 6

// fuzzCommand is the command for a fuzzed kind and body.
func fuzzCommand(kind uint8, body []byte) Command {
	return Command{Keyspace: fuzzKeyspaces[kind>>fuzzKeyspaceShift], Kind: Kind(kind & (1<<fuzzKeyspaceShift - 1)), Body: body}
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
	again := CreateKeyspace("open", KeyspaceSettings{ClientCA: []byte("ca")}, true)
	for _, pair := range [][2]Command{
		{DeleteKeyspace(fuzzOpen), again},
		{SetKeyspace("open", KeyspaceSettings{Watchers: -1}), DeleteKeyspace(fuzzOpen)},
		{ChangeKeyspace("open", SettingsChange{QuotaBytes: new(int64), ClientCA: []byte("ca")}), again},
		{ImportRows(fuzzFilling, importChunk(f, fuzzFilling, 2, 2)), FinishImport(fuzzFilling)},
		{FinishImport(fuzzFilling), ImportRows(fuzzFilling, ImportChunk{})},
		{again, FinishImport(fuzzFilling + 1)},
		{DeleteKeyspaceAtRev(fuzzOpen, 7), again},
		{RestoreKeyspace(fuzzOpen), FinishImport(fuzzFilling + 1)},
		{SoftDeleteKeyspace(fuzzOpen, 7, time.UnixMilli(9)), UndeleteKeyspace(fuzzOpen, "again")},
		{SoftDeletePlacement(7, &KeyspaceInfo{ID: fuzzOpen, DeletedAt: 9}), PlaceKeyspace(8, &KeyspaceInfo{ID: fuzzOpen, Name: "again"})},
		{SoftDeleteKeyspace(fuzzOpen, 7, time.UnixMilli(9)), PurgeKeyspace(&KeyspaceInfo{ID: fuzzOpen, DeletedAt: 9})},
	} {
		f.Add(uint8(pair[0].Kind), pair[0].Body, uint8(pair[1].Kind), pair[1].Body)
	}
}

// putCatalog writes the rows of a catalogue.
func putCatalog(b *engine.Batch, c *catalogRows) {
	if c.lastID != 0 {
		putLastKeyspaceID(b, testGroup.Prefix(), c.lastID)
	}
	for i := range c.infos {
		putKeyspace(b, testGroup.Prefix(), &c.infos[i])
	}
	for _, id := range c.purgeQueue {
		b.Put(engine.Meta, rowKey(testGroup.Prefix(), rowKeyspaceGone, uint64(id)), []byte{rowVersion})
	}
	for _, f := range c.deletedNames {
		putDeletedName(b, testGroup.Prefix(), f)
	}
}

// sampleCatalog has a row of each kind.
var sampleCatalog = catalogRows{
	lastID: firstKeyspace + 5, purgeQueue: []KeyspaceID{firstKeyspace},
	deletedNames: deletedNames{"two": {id: firstKeyspace, name: "two", rev: 7, deleteIndex: 3}},
	infos: []KeyspaceInfo{
		{ID: firstKeyspace + 1, Name: "one", Importing: true, Settings: KeyspaceSettings{QuotaBytes: -1, ClientCA: []byte("ca")}},
		{ID: firstKeyspace + 2, Name: "one", DeletedAt: 5},
	},
}
