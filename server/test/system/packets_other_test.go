//go:build !linux

package system

import (
	"testing"

	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/server/test/system/member"
)

func connectByPackets(t *testing.T, _ []*member.Member) *fault.Links {
	t.Helper()
	t.Skip("network namespaces require Linux")
	return nil
}
