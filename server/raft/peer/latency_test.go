package peer

import (
	"encoding/json"
	"math"
	"testing"
	"time"
)

func TestLatencyReportFormat(t *testing.T) {
	var r LatencyReport
	err := json.Unmarshal([]byte(`{"roundTrips":{"18446744073709551615":150000000},"handedOver":true}`), &r)
	if err != nil || !r.HasHandedOver || r.RoundTripByMember[math.MaxUint64] != 150*time.Millisecond {
		t.Errorf("got %+v, %v", r, err)
	}
}
