//go:build !linux

package system

import (
	"testing"

	"metastore.io/metastore/server/test/system/member"
)

func throughPackets(t *testing.T, _ []*member.Member) *links {
	t.Helper()
	t.Skip("network namespaces are Linux's")
	return nil
}
