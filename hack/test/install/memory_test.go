//go:build !rocksdb

package install

// These are the tags that the server is built with here.
const buildTags = "netgo,osusergo"

// engines lists the engines of this build.
var engines = []string{"memory"}
