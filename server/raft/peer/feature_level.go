package peer

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"metastore.io/metastore/server/store/state"
)

// headerFeatureLevel is the HTTP header with the highest feature level that the sending member supports.
// Members that run the first MetaStore release do not send it.
const headerFeatureLevel = "X-Metastore-Level"

// ErrVersionTooOld means that the cluster's feature level is higher than this version supports.
var ErrVersionTooOld = errors.New("this version is too old for the cluster")

func setFeatureLevelHeader(r *http.Request) {
	r.Header.Set(headerFeatureLevel, strconv.FormatUint(uint64(state.MaxSupportedFeatureLevel), 10))
}

// IsFromMember reports whether a request to the peer port comes from a member, not from a tool such as curl.
// The first MetaStore release sends no feature level header, so only Go's default User-Agent identifies it.
func IsFromMember(r *http.Request) bool {
	return r.Header.Get(headerFeatureLevel) != "" || strings.HasPrefix(r.UserAgent(), "Go-http-client/")
}

// RejectIfVersionTooOld rejects the request of a member that does not support the cluster's feature level,
// and reports whether it did.
func RejectIfVersionTooOld(w http.ResponseWriter, r *http.Request, clusterLevel state.FeatureLevel) bool {
	supported, err := strconv.ParseUint(r.Header.Get(headerFeatureLevel), 10, 32)
	if err != nil {
		supported = uint64(state.FeatureLevelInitial)
	}
	if supported >= uint64(clusterLevel) {
		return false
	}
	http.Error(w,
		fmt.Sprintf("the cluster is at feature level %d, but your version supports only level %d; run a newer version of MetaStore",
			clusterLevel, supported), http.StatusUpgradeRequired)
	return true
}
