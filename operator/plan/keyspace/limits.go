package keyspace

import (
	"fmt"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"

	"metastore.io/metastore/operator/member"
)

// The defaults that members have for the limits of a keyspace. The default quota is a share of the
// members' own.
const (
	defaultQuotaShare        = 4
	defaultRequestsPerSecond = 2000
	defaultWatchers          = 10_000
)

// Limits are the most that the owner of a cluster gives each keyspace. 0: there is no such limit.
type Limits struct {
	QuotaBytes, RequestsPerSecond, Watchers int64
	// MembersQuotaBytes is the quota of the members, from which the default quota follows; 0: it is not
	// known.
	MembersQuotaBytes int64
}

// Apply returns the settings that a keyspace gets. lowered names what its object asks for in vain, with
// both values; empty: nothing.
func (l Limits) Apply(asked member.KeyspaceSettings) (gets member.KeyspaceSettings, lowered string) {
	gets = asked
	var all []string
	for _, limit := range []struct {
		name           string
		value          *int64
		most, standard int64
		text           func(int64) string
	}{
		{"quota", &gets.QuotaBytes, l.QuotaBytes, l.MembersQuotaBytes / defaultQuotaShare, bytesText},
		{"requestsPerSecond", &gets.RequestsPerSecond, l.RequestsPerSecond, defaultRequestsPerSecond, decimal},
		{"watchers", &gets.Watchers, l.Watchers, defaultWatchers, decimal},
	} {
		switch {
		case limit.most == 0:
		case *limit.value > limit.most:
			all = append(all, fmt.Sprintf("%s %s instead of %s", limit.name, limit.text(limit.most), limit.text(*limit.value)))
			*limit.value = limit.most
		case *limit.value == 0 && (limit.standard == 0 || limit.standard > limit.most):
			*limit.value = limit.most
		}
	}
	return gets, strings.Join(all, ", ")
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

func bytesText(n int64) string { return resource.NewQuantity(n, resource.BinarySI).String() }
