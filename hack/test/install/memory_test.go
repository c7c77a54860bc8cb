//go:build !rocksdb

package install

// The build tags of the server under test.
const buildTags = "netgo,osusergo"

// engines lists the engines of this build.
var engines = []string{"memory"}
