package peer

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"metastore.io/metastore/server/store/state"
)

// headerLevel is the newest level that the sender of a request knows. Members of the first
// release do not send it.
const headerLevel = "X-Metastore-Level"

// ErrTooOld: the cluster uses features that this version does not know.
var ErrTooOld = errors.New("this version is too old for the cluster")

func tellLevel(r *http.Request) {
	r.Header.Set(headerLevel, strconv.FormatUint(uint64(state.NewestLevel), 10))
}

// RefusesOlder refuses the request of a member that is too old for the level of the cluster,
// and tells whether it did so.
//
// Tools such as curl may list the members at any feature level. They send no level, like the first
// release, whose requests differ from theirs only by Go's default User-Agent.
func RefusesOlder(w http.ResponseWriter, r *http.Request, used state.Level) bool {
	if r.URL.Path == PathMembers && !strings.HasPrefix(r.UserAgent(), "Go-http-client/") {
		return false
	}
	known, err := strconv.ParseUint(r.Header.Get(headerLevel), 10, 32)
	if err != nil {
		known = uint64(state.FirstLevel)
	}
	if known >= uint64(used) {
		return false
	}
	http.Error(w, fmt.Sprintf("the cluster uses features of level %d, your version knows level %d; run a newer version of MetaStore", used, known), http.StatusUpgradeRequired)
	return true
}
