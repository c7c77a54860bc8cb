package peer

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"metastore.io/metastore/server/store/state"
)

// pathVoterHealth is where a member asks another whether it is a healthy voter. The request has no body. A healthy
// voter responds with a VoterHealth as JSON, any other member with 503, and older versions with 404.
const pathVoterHealth = "/metastore/v1/voter-health"

// VoterHealth is the response of a healthy voter.
type VoterHealth struct {
	// VoterCount is the current number of voters in the cluster, which the requesting member may not know.
	VoterCount int `json:"voters"`
}

// CallVoterHealth returns an error unless another member confirms that it is a healthy voter.
func (t *Transport) CallVoterHealth(ctx context.Context, to uint64) (h VoterHealth, err error) {
	body, err := t.ForGroup(state.FirstGroup).postToPeer(ctx, to, pathVoterHealth, http.NoBody)
	if err != nil {
		return h, err
	}
	if err := json.Unmarshal(body, &h); err != nil {
		return h, fmt.Errorf("decode the health of member %x: %w", to, err)
	}
	return h, nil
}

// RegisterVoterHealthRoute registers the function that serves the other members' CallVoterHealth.
func (t *Transport) RegisterVoterHealthRoute(mux *http.ServeMux, serve func(context.Context) (VoterHealth, error)) {
	mux.HandleFunc("POST "+pathVoterHealth, t.withPeerValidation(func(w http.ResponseWriter, r *http.Request, _ uint64) {
		h, err := serve(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(h) // the write fails only if the requesting member has disconnected
	}))
}
