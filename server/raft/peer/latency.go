package peer

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"metastore.io/metastore/server/store/state"
)

// Requests to these paths have no body. Older versions respond with 404.
const (
	// pathPing has an empty response.
	pathPing = "/metastore/v1/ping"
	// pathLatency makes a member ping the other voters for a few seconds, and respond with a LatencyReport as JSON.
	pathLatency = "/metastore/v1/latency"
)

// LatencyReport says how quickly the other voters respond to a member.
type LatencyReport struct {
	// RoundTripByMember holds medians, in nanoseconds. It lacks the members that did not respond.
	RoundTripByMember map[uint64]time.Duration `json:"roundTrips"`
	// HasHandedOver is set if the member has recently given up its leadership for being slow.
	HasHandedOver bool `json:"handedOver"`
}

// Ping returns once another member's process has responded. Unlike the kernel's round-trip time, its duration includes
// proxies and the wait for a CPU.
func (t *Transport) Ping(ctx context.Context, to uint64) error {
	_, err := t.ForGroup(state.FirstGroup).postToPeer(ctx, to, pathPing, http.NoBody)
	return err
}

// CallLatency asks another member to measure its round trips.
func (t *Transport) CallLatency(ctx context.Context, to uint64) (r LatencyReport, err error) {
	body, err := t.ForGroup(state.FirstGroup).postToPeer(ctx, to, pathLatency, http.NoBody)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(body, &r); err != nil {
		return r, fmt.Errorf("decode the round trips of member %x: %w", to, err)
	}
	return r, nil
}

// RegisterLatencyRoutes serves the other members' Ping and CallLatency.
func (t *Transport) RegisterLatencyRoutes(mux *http.ServeMux, measure func(context.Context) LatencyReport) {
	mux.HandleFunc("POST "+pathPing, t.withPeerValidation(func(http.ResponseWriter, *http.Request, uint64) {}))
	mux.HandleFunc("POST "+pathLatency, t.withPeerValidation(func(w http.ResponseWriter, r *http.Request, _ uint64) {
		_ = json.NewEncoder(w).Encode(measure(r.Context())) // the write fails only if the requesting member has disconnected
	}))
}
