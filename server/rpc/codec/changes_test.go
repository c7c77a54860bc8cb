package codec

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// Change feed rows that are sent without copying decode to the same response, and count against the memory
// budget until they are sent.
func TestChangesOnTheWire(t *testing.T) {
	const few, many = 10, 2 * budget.MaxBudgetExemptBytes
	for _, sizes := range [][]int{
		{many}, {few, many}, {many, few}, {many, budget.MaxBudgetExemptBytes}, {many, 0, many, many},
		{budget.MaxBudgetExemptBytes, budget.MaxBudgetExemptBytes},
	} {
		want := &metastorepb.ChangesResponse{ClusterId: 7, More: true, Deleted: []uint32{3}}
		for i, n := range sizes {
			want.Keyspaces = append(want.Keyspaces, &metastorepb.KeyspaceChanges{
				Position: &metastorepb.ChangesPosition{Origin: uint32(i), Revision: 9},
				Rows:     bytes.Repeat([]byte{byte(i)}, n), Leases: map[int64]int64{1: 60}, Copied: true,
			})
		}
		memory := budget.New(1<<30, 1<<30, nil)
		room := memory.NewReservation(t.Context())
		b, err := New().Marshal(WrapWithReservation(proto.CloneOf(want), nil, &room))
		if err != nil {
			t.Fatal(err)
		}
		got := &metastorepb.ChangesResponse{}
		if err := proto.Unmarshal(b.Materialize(), got); err != nil || !proto.Equal(got, want) {
			t.Errorf("rows of %v bytes: another response came, error %v", sizes, err)
		}
		last := len(b) - 1
		for b[last].Len() < budget.MaxBudgetExemptBytes {
			last--
		}
		size := int64(b.Len())
		b[:last].Free()
		unsent := memory.UsedBytes()
		if b[last:].Free(); unsent < size || memory.UsedBytes() != 0 {
			t.Errorf("rows of %v bytes: %d bytes count before the last large part is sent, and %d after; want all, and none",
				sizes, unsent, memory.UsedBytes())
		}
	}
}
