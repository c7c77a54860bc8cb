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

type levelAnswer struct {
	Level   state.Level `json:"level"`
	Version string      `json:"version"`
	// Initial is Config.InitialLevel; older versions omit it.
	Initial state.Level `json:"initial,omitempty"`
	Error   string      `json:"error,omitempty"`
}

// Level returns the cluster's feature level.
func (h *Host) Level() state.Level { return h.machine.Load().Level() }

// MemberLevels asks every member for the highest feature level that it supports.
func (h *Host) MemberLevels(ctx context.Context) []state.MemberLevel {
	return h.askLevels(ctx, levelRequest{})
}

func (h *Host) askLevels(ctx context.Context, r levelRequest) []state.MemberLevel {
	ctx, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()
	members := h.machine.Load().Members()
	out := make([]state.MemberLevel, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() {
			a, err := h.askLevel(ctx, m.ID, r)
			out[i] = state.MemberLevel{Member: m, Version: a.Version, Level: a.Level, Initial: a.Initial, Err: err}
		})
	}
	asked.Wait()
	return out
}

func (h *Host) askLevel(ctx context.Context, id uint64, r levelRequest) (levelAnswer, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return levelAnswer{}, err
	}
	var a levelAnswer
	if id == h.c.ID {
		a = h.answerLevel(body)
	} else {
		b, err := h.peers.Call(ctx, id, callLevel, body)
		if err == nil {
			err = json.Unmarshal(b, &a)
		}
		if err != nil {
			return levelAnswer{}, err
		}
	}
	if a.Level == 0 {
		return levelAnswer{Level: state.FirstLevel}, nil // the member is too old to know the request
	}
	if a.Error != "" {
		return levelAnswer{}, errors.New(a.Error)
	}
	return a, nil
}

// serveLevel serves callLevel. It prepares for the feature level before it responds, because the cluster may
// switch to that level at any time afterwards.
func (h *Host) answerLevel(body []byte) levelAnswer {
	a := levelAnswer{Level: state.NewestLevel, Version: h.c.Version, Initial: h.c.InitialLevel}
	var r levelRequest
	err := json.Unmarshal(body, &r)
	switch {
	case err != nil:
	case r.Prepare > state.NewestLevel: // after preparing, this version could not start on its own data
		err = fmt.Errorf("feature level %d is not supported by this member, whose highest level is %d", r.Prepare, state.NewestLevel)
	case r.Prepare > 0:
		err = h.c.PrepareLevel(r.Prepare)
	}
	if err != nil {
		a.Error = err.Error()
	}
	return a
}

// FinishUpgrade raises the cluster to the highest feature level that this version supports, and returns it.
// All members must confirm that they support the level, and prepare for it.
func (h *Host) FinishUpgrade(ctx context.Context) (state.Level, error) {
	return h.raiseLevel(ctx, func([]state.MemberLevel) state.Level { return state.NewestLevel })
}

// RaiseToInitialLevel raises the cluster to the lowest Config.InitialLevel of its members, and returns the
// resulting feature level. It fails unless all members respond. The levels that they support now are ignored,
// because a member that has since been upgraded must be able to roll back.
func (h *Host) RaiseToInitialLevel(ctx context.Context) (state.Level, error) {
	return h.raiseLevel(ctx, func(members []state.MemberLevel) state.Level {
		lowest := state.NewestLevel
		for _, m := range members {
			lowest = min(lowest, m.Initial)
		}
		return lowest
	})
}

// raiseLevel raises the cluster to the feature level that choose derives from the members' responses, unless
// it is already there, and returns the resulting level.
func (h *Host) raiseLevel(ctx context.Context, choose func([]state.MemberLevel) state.Level) (state.Level, error) {
	for {
		if err := h.ReadBarrier(ctx); err != nil {
			return 0, err
		}
		if used := h.Level(); used >= state.NewestLevel {
			return used, nil
		}
		// No member prepares until all have confirmed support, because a member that has prepared cannot be
		// downgraded.
		levels := h.MemberLevels(ctx)
		to := choose(levels)
		if err := notUpgraded(levels, to); err != nil {
			return 0, err
		}
		if used := h.Level(); used >= to {
			return used, nil
		}
		if err := notUpgraded(h.askLevels(ctx, levelRequest{Prepare: to}), to); err != nil {
			return 0, err
		}
		var ids []uint64
		for _, l := range levels {
			ids = append(ids, l.Member.ID)
		}
		switch err := h.do(ctx, state.RaiseLevel(to, ids)); {
		case err == nil:
			return h.Level(), nil
		case !errors.Is(err, state.ErrMembersChanged):
			return 0, err
		}
	}
}

func notUpgraded(levels []state.MemberLevel, wanted state.Level) error {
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
