//go:build rocksdb

package install

// The build tags of the server under test.
const buildTags = "rocksdb,grocksdb_no_link,netgo,osusergo"

// engines lists the engines of this build.
var engines = []string{"memory", "rocksdb"}
