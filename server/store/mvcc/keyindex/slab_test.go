package keyindex

import (
	"math/rand/v2"
	"testing"
)

func TestSlabReusesIDs(t *testing.T) {
	var s slab[uint64, [256]uint64]
	rng := rand.New(rand.NewPCG(1, 2))
	taken := map[uint32]uint64{}
	most := 0
	for round := range 6 {
		for i := range 3 * idsPerFreeListSegment {
			id := s.allocate()
			if _, twice := taken[id]; twice || *s.at(id) != 0 {
				t.Fatalf("number %d was given out twice, or has the value %d", id, *s.at(id))
			}
			*s.at(id) = uint64(i) + 1
			taken[id] = uint64(i) + 1
		}
		most = max(most, len(taken))
		for id, value := range taken {
			if *s.at(id) != value {
				t.Fatalf("value %d is %d, want %d", id, *s.at(id), value)
			}
			if round%2 == 1 || rng.IntN(2) == 0 {
				s.release(id)
				delete(taken, id)
			}
		}
		if s.count() != len(taken) {
			t.Fatalf("%d values are counted, want %d", s.count(), len(taken))
		}
	}
	if int(s.maxAllocatedID) != most {
		t.Errorf("%d numbers were used for at most %d values at a time", s.maxAllocatedID, most)
	}
}
