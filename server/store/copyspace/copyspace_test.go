package copyspace

import "testing"

func TestCopiesStopAtTheDocumentedShareOfTheQuota(t *testing.T) {
	for _, c := range []struct {
		op                    Operation
		periodic              bool
		want, withSoftDeleted int64
	}{
		{Import, false, 95, 85},
		{Import, true, 97, 87},
		{Restore, false, 95, 95},
		{Restore, true, 97, 97},
		{TenantRestore, false, 90, 90},
		{ReplicaStart, false, 100, 85},
		{StandbyStart, false, 100, 90},
		{ReplicaResync, false, 100, 100},
	} {
		for softDeleted, want := range map[bool]int64{false: c.want, true: c.withSoftDeleted} {
			m := Member{QuotaBytes: 100, Periodic: c.periodic, HasSoftDeleted: func() bool { return softDeleted }}
			if below, at := m.Check(c.op, want-1), m.Check(c.op, want); below != nil || at == nil {
				t.Errorf("%+v, soft-deleted %t: %v below the limit, %v at the limit", c, softDeleted, below, at)
			}
			if m.QuotaBytes = -1; m.Check(c.op, 1<<60) != nil {
				t.Errorf("%+v: stopped without a quota", c)
			}
		}
	}
}
