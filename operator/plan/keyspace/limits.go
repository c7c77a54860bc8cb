package keyspace

import (
	"fmt"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"

	"metastore.io/metastore/operator/member"
)

// The server's default limits for a keyspace. The default quota is the members' quota divided by
// defaultQuotaDivisor.
const (
	defaultQuotaDivisor      = 4
	defaultRequestsPerSecond = 2000
	defaultMaxWatchers       = 10_000
)

// Limits are the maximums that the cluster's owner allows for each keyspace. 0 means no maximum.
type Limits struct {
	MaxQuotaBytes, MaxRequestsPerSecond, MaxWatchers int64
	// BackendQuotaBytes is the members' backend quota, from which the default quota is derived, or 0 if
	// unknown.
	BackendQuotaBytes int64
}

// CapSettings caps the requested settings at the limits. lowered lists each setting that was capped, with its
// effective and requested values, and is empty if none was.
func (l Limits) CapSettings(requested member.KeyspaceSettings) (effective member.KeyspaceSettings, lowered string) {
	effective = requested
	var all []string
	for _, limit := range []struct {
		name                  string
		value                 *int64
		maximum, defaultValue int64
		text                  func(int64) string
	}{
		{"quota", &effective.QuotaBytes, l.MaxQuotaBytes, l.BackendQuotaBytes / defaultQuotaDivisor, formatBytes},
		{"requestsPerSecond", &effective.RequestsPerSecond, l.MaxRequestsPerSecond, defaultRequestsPerSecond, formatInt},
		{"watchers", &effective.MaxWatchers, l.MaxWatchers, defaultMaxWatchers, formatInt},
	} {
		defaultMayExceedMaximum := limit.defaultValue == 0 || limit.defaultValue > limit.maximum
		switch {
		case limit.maximum == 0:
		case *limit.value > limit.maximum:
			all = append(all, fmt.Sprintf("%s %s instead of %s", limit.name, limit.text(limit.maximum), limit.text(*limit.value)))
			*limit.value = limit.maximum
		case *limit.value == 0 && defaultMayExceedMaximum:
			*limit.value = limit.maximum
		}
	}
	return effective, strings.Join(all, ", ")
}

func formatInt(n int64) string { return strconv.FormatInt(n, 10) }

func formatBytes(n int64) string { return resource.NewQuantity(n, resource.BinarySI).String() }
