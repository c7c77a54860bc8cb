package peer

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"metastore.io/metastore/server/store/state"
)

// headerLevel carries the highest feature level that the sender supports. Members of the first release do not
// send it.
const headerLevel = "X-Metastore-Level"

// ErrTooOld means that the cluster's feature level is higher than this version supports.
var ErrTooOld = errors.New("this version is too old for the cluster")

func tellLevel(r *http.Request) {
	r.Header.Set(headerLevel, strconv.FormatUint(uint64(state.NewestLevel), 10))
}

// RejectIfTooOld rejects the request of a member that does not support the cluster's feature level, and
// reports whether it did.
//
// Tools such as curl may list the members at any feature level. Like the first release, they send no level;
// the first release's requests differ from theirs only in Go's default User-Agent.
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
	http.Error(w, fmt.Sprintf("the cluster is at feature level %d, but your version supports only level %d; run a newer version of MetaStore", used, known), http.StatusUpgradeRequired)
	return true
}
