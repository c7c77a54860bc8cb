package plugin

import (
	"strings"
	"time"
)

// timeZoneLayouts are the time zone formats of RFC 3339, MetaStore's log, PostgreSQL, git and Go. An abbreviation
// other than UTC must come with an offset, because abbreviations are ambiguous.
var timeZoneLayouts = []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07", " -0700 MST", " -0700 -0700", " UTC"}

// toRFC3339 converts a timestamp with a time zone, in any of the formats that logs commonly use, to RFC 3339.
func toRFC3339(timestamp string) (converted string, ok bool) {
	for _, clock := range []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04"} {
		for _, zone := range timeZoneLayouts {
			if t, err := time.Parse(time.DateOnly+clock+zone, strings.TrimSpace(timestamp)); err == nil {
				return t.Format(time.RFC3339Nano), true
			}
		}
	}
	return "", false
}
