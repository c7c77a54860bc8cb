package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"metastore.io/metastore/server/store/state"
)

const (
	// peerCallFeatureLevel is the peer request that asks a member for the highest feature level that it
	// supports. It can also tell the member to prepare its data directory for a level. Members that run the
	// first MetaStore release respond without a level.
	peerCallFeatureLevel = "level"
	// featureLevelQueryTimeout limits how long a member may take to respond to peerCallFeatureLevel.
	featureLevelQueryTimeout = 3 * time.Second
)

type featureLevelRequest struct {
	// LevelToPrepare is the feature level that the member should record in its data directory, after which
	// older versions refuse to start there. If it is 0, the request is only a query.
	LevelToPrepare state.FeatureLevel `json:"prepare,omitempty"`
}

type featureLevelResponse struct {
	MaxSupportedLevel state.FeatureLevel `json:"level"`
	Version           string             `json:"version"`
	// InitialFeatureLevel is the highest feature level that the cluster may reach without an explicit
	// upgrade, according to the responding member. Older versions omit it.
	InitialFeatureLevel state.FeatureLevel `json:"initial,omitempty"`
	Error               string             `json:"error,omitempty"`
}

// FeatureLevel returns the cluster's feature level.
func (d *Driver) FeatureLevel() state.FeatureLevel { return d.stateMachine.Load().FeatureLevel() }

// MemberFeatureLevels asks every member for the highest feature level that it supports.
func (d *Driver) MemberFeatureLevels(ctx context.Context) []state.MemberFeatureLevels {
	return d.queryFeatureLevels(ctx, featureLevelRequest{})
}

func (d *Driver) queryFeatureLevels(ctx context.Context, r featureLevelRequest) []state.MemberFeatureLevels {
	ctx, cancel := context.WithTimeout(ctx, featureLevelQueryTimeout)
	defer cancel()
	members := d.stateMachine.Load().Members()
	out := make([]state.MemberFeatureLevels, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			a, err := d.queryMemberFeatureLevel(ctx, m.ID, r)
			out[i] = state.MemberFeatureLevels{
				Member: m, Version: a.Version, MaxSupportedLevel: a.MaxSupportedLevel, MaxAutoEnabledLevel: a.InitialFeatureLevel, Err: err,
			}
		})
	}
	wg.Wait()
	return out
}

func (d *Driver) queryMemberFeatureLevel(ctx context.Context, id uint64, r featureLevelRequest) (featureLevelResponse, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return featureLevelResponse{}, err
	}
	var a featureLevelResponse
	if id == d.cfg.ID {
		a = d.serveFeatureLevel(body)
	} else {
		b, err := d.transport.Call(ctx, id, peerCallFeatureLevel, body)
		if err == nil {
			err = json.Unmarshal(b, &a)
		}
		if err != nil {
			return featureLevelResponse{}, err
		}
	}
	if a.MaxSupportedLevel == 0 {
		// A response without a level comes from a version that predates this request.
		return featureLevelResponse{MaxSupportedLevel: state.FeatureLevelInitial}, nil
	}
	if a.Error != "" {
		return featureLevelResponse{}, errors.New(a.Error)
	}
	return a, nil
}

// serveFeatureLevel responds with the feature levels that this member supports. If the request names a level
// to prepare for, it records that level in the data directory before it responds, because the cluster may
// switch to the level at any time afterwards.
func (d *Driver) serveFeatureLevel(body []byte) featureLevelResponse {
	a := featureLevelResponse{
		MaxSupportedLevel: state.MaxSupportedFeatureLevel, Version: d.cfg.Version, InitialFeatureLevel: d.cfg.InitialFeatureLevel,
	}
	var r featureLevelRequest
	err := json.Unmarshal(body, &r)
	switch {
	case err != nil:
	case r.LevelToPrepare > state.MaxSupportedFeatureLevel:
		// Recording an unsupported level would keep this version from starting on its own data directory.
		err = fmt.Errorf("feature level %d is not supported by this member, whose highest level is %d",
			r.LevelToPrepare, state.MaxSupportedFeatureLevel)
	case r.LevelToPrepare > 0:
		err = d.cfg.PrepareFeatureLevel(r.LevelToPrepare)
	}
	if err != nil {
		a.Error = err.Error()
	}
	return a
}

// FinishUpgrade raises the cluster to the highest feature level that this version supports, and returns that
// level. All members must first confirm that they support the level, and record it in their data directories.
func (d *Driver) FinishUpgrade(ctx context.Context) (state.FeatureLevel, error) {
	return d.raiseFeatureLevel(ctx, func([]state.MemberFeatureLevels) state.FeatureLevel { return state.MaxSupportedFeatureLevel })
}

// RaiseToInitialFeatureLevel raises the cluster to the lowest Config.InitialFeatureLevel of its members, and
// returns the resulting feature level. It fails unless all members respond. It ignores higher levels that the
// members' current versions support, because a member that was upgraded must remain able to roll back.
func (d *Driver) RaiseToInitialFeatureLevel(ctx context.Context) (state.FeatureLevel, error) {
	return d.raiseFeatureLevel(ctx, func(members []state.MemberFeatureLevels) state.FeatureLevel {
		lowest := state.MaxSupportedFeatureLevel
		for _, m := range members {
			lowest = min(lowest, m.MaxAutoEnabledLevel)
		}
		return lowest
	})
}

// raiseFeatureLevel asks all members which feature levels they support, and passes the responses to the
// function choose. It raises the cluster to the level that choose returns, unless the cluster has already
// reached it, and returns the resulting level.
func (d *Driver) raiseFeatureLevel(
	ctx context.Context, choose func([]state.MemberFeatureLevels) state.FeatureLevel,
) (state.FeatureLevel, error) {
	for {
		if err := d.ReadBarrier(ctx); err != nil {
			return 0, err
		}
		if current := d.FeatureLevel(); current >= state.MaxSupportedFeatureLevel {
			return current, nil
		}
		// First check that all members support the level, and only then tell them to record it in their data
		// directories, because a member that has recorded it cannot be downgraded.
		levels := d.MemberFeatureLevels(ctx)
		to := choose(levels)
		if err := checkFeatureLevelSupport(levels, to); err != nil {
			return 0, err
		}
		if current := d.FeatureLevel(); current >= to {
			return current, nil
		}
		if err := checkFeatureLevelSupport(d.queryFeatureLevels(ctx, featureLevelRequest{LevelToPrepare: to}), to); err != nil {
			return 0, err
		}
		var ids []uint64
		for _, l := range levels {
			ids = append(ids, l.Member.ID)
		}
		switch err := d.proposeAndCheckResult(ctx, state.NewRaiseFeatureLevelCommand(to, ids)); {
		case err == nil:
			return d.FeatureLevel(), nil
		case !errors.Is(err, state.ErrMembersChanged):
			return 0, err
		}
	}
}

func checkFeatureLevelSupport(levels []state.MemberFeatureLevels, wanted state.FeatureLevel) error {
	var missing []string
	for _, l := range levels {
		name := fmt.Sprintf("%x", l.Member.ID)
		if l.Member.Name != "" {
			name = l.Member.Name
		}
		switch {
		case l.Err != nil:
			missing = append(missing, fmt.Sprintf("%s does not respond (%v)", name, l.Err))
		case l.MaxSupportedLevel < wanted:
			missing = append(missing, name+" runs an older version")
		}
	}
	if missing == nil {
		return nil
	}
	return fmt.Errorf("%w: %s", state.ErrMembersNotUpgraded, strings.Join(missing, "; "))
}
