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
	// callLevel requests the highest feature level that a member supports, and optionally makes it prepare
	// for a level. Members of the first release respond without a level.
	callLevel = "level"
	// levelTimeout limits how long a member may take to respond to callLevel.
	levelTimeout = 3 * time.Second
)

type levelRequest struct {
	// Prepare is the feature level to prepare for, or 0 for none.
	Prepare state.Level `json:"prepare,omitempty"`
}

type levelResponse struct {
	Level   state.Level `json:"level"`
	Version string      `json:"version"`
	// Initial is Config.InitialFeatureLevel; older versions omit it.
	Initial state.Level `json:"initial,omitempty"`
	Error   string      `json:"error,omitempty"`
}

// Level returns the cluster's feature level.
func (d *Driver) Level() state.Level { return d.machine.Load().Level() }

// MemberLevels asks every member for the highest feature level that it supports.
func (d *Driver) MemberLevels(ctx context.Context) []state.MemberLevel {
	return d.queryLevels(ctx, levelRequest{})
}

func (d *Driver) queryLevels(ctx context.Context, r levelRequest) []state.MemberLevel {
	ctx, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()
	members := d.machine.Load().Members()
	out := make([]state.MemberLevel, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			a, err := d.queryLevel(ctx, m.ID, r)
			out[i] = state.MemberLevel{Member: m, Version: a.Version, Level: a.Level, Initial: a.Initial, Err: err}
		})
	}
	wg.Wait()
	return out
}

func (d *Driver) queryLevel(ctx context.Context, id uint64, r levelRequest) (levelResponse, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return levelResponse{}, err
	}
	var a levelResponse
	if id == d.cfg.ID {
		a = d.serveLevel(body)
	} else {
		b, err := d.peers.Call(ctx, id, callLevel, body)
		if err == nil {
			err = json.Unmarshal(b, &a)
		}
		if err != nil {
			return levelResponse{}, err
		}
	}
	if a.Level == 0 {
		return levelResponse{Level: state.FirstLevel}, nil // the member is too old to know the request
	}
	if a.Error != "" {
		return levelResponse{}, errors.New(a.Error)
	}
	return a, nil
}

// serveLevel serves callLevel. It prepares for the feature level before it responds, because the cluster may
// switch to that level at any time afterwards.
func (d *Driver) serveLevel(body []byte) levelResponse {
	a := levelResponse{Level: state.NewestLevel, Version: d.cfg.Version, Initial: d.cfg.InitialLevel}
	var r levelRequest
	err := json.Unmarshal(body, &r)
	switch {
	case err != nil:
	case r.Prepare > state.NewestLevel: // after preparing, this version could not start on its own data
		err = fmt.Errorf("feature level %d is not supported by this member, whose highest level is %d", r.Prepare, state.NewestLevel)
	case r.Prepare > 0:
		err = d.cfg.PrepareLevel(r.Prepare)
	}
	if err != nil {
		a.Error = err.Error()
	}
	return a
}

// FinishUpgrade raises the cluster to the highest feature level that this version supports, and returns it.
// All members must confirm that they support the level, and prepare for it.
func (d *Driver) FinishUpgrade(ctx context.Context) (state.Level, error) {
	return d.raiseLevel(ctx, func([]state.MemberLevel) state.Level { return state.NewestLevel })
}

// RaiseToInitialLevel raises the cluster to the lowest Config.InitialFeatureLevel of its members, and returns
// the resulting feature level. It fails unless all members respond. The levels that they support now are
// ignored, because a member that has since been upgraded must be able to roll back.
func (d *Driver) RaiseToInitialLevel(ctx context.Context) (state.Level, error) {
	return d.raiseLevel(ctx, func(members []state.MemberLevel) state.Level {
		lowest := state.NewestLevel
		for _, m := range members {
			lowest = min(lowest, m.Initial)
		}
		return lowest
	})
}

// raiseLevel raises the cluster to the feature level that choose derives from the members' responses, unless
// it is already there, and returns the resulting level.
func (d *Driver) raiseLevel(ctx context.Context, choose func([]state.MemberLevel) state.Level) (state.Level, error) {
	for {
		if err := d.ReadBarrier(ctx); err != nil {
			return 0, err
		}
		if current := d.Level(); current >= state.NewestLevel {
			return current, nil
		}
		// No member prepares until all have confirmed support, because a member that has prepared cannot be
		// downgraded.
		levels := d.MemberLevels(ctx)
		to := choose(levels)
		if err := checkLevelSupport(levels, to); err != nil {
			return 0, err
		}
		if current := d.Level(); current >= to {
			return current, nil
		}
		if err := checkLevelSupport(d.queryLevels(ctx, levelRequest{Prepare: to}), to); err != nil {
			return 0, err
		}
		var ids []uint64
		for _, l := range levels {
			ids = append(ids, l.Member.ID)
		}
		switch err := d.execute(ctx, state.RaiseLevel(to, ids)); {
		case err == nil:
			return d.Level(), nil
		case !errors.Is(err, state.ErrMembersChanged):
			return 0, err
		}
	}
}

func checkLevelSupport(levels []state.MemberLevel, wanted state.Level) error {
	var missing []string
	for _, l := range levels {
		name := fmt.Sprintf("%x", l.Member.ID)
		if l.Member.Name != "" {
			name = l.Member.Name
		}
		switch {
		case l.Err != nil:
			missing = append(missing, fmt.Sprintf("%s does not respond (%v)", name, l.Err))
		case l.Level < wanted:
			missing = append(missing, name+" runs an older version")
		}
	}
	if missing == nil {
		return nil
	}
	return fmt.Errorf("%w: %s", state.ErrNotUpgraded, strings.Join(missing, "; "))
}
