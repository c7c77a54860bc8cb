package changefeed

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// Cursor tracks the positions in the responses of ReadChanges, ignoring their rows. The zero value tracks no
// keyspaces.
type Cursor struct {
	ClusterID                uint64
	progressByKeyspaceOrigin map[uint32]*KeyspaceProgress
	// incompleteKeyspaceCount is the number of keyspaces whose base snapshot has not been fully received.
	incompleteKeyspaceCount int
}

// KeyspaceProgress is a Cursor's state for one keyspace. Its protobuf messages are replaced, never modified.
type KeyspaceProgress struct {
	Position *metastorepb.ChangesPosition
	// Description is nil until a response has included it.
	Description *metastorepb.KeyspaceDescription
	// HasAllKeys is true if the responses so far contain all of the keyspace's keys.
	HasAllKeys bool
}

// ResumeKeyspace adds a keyspace at the position that an earlier cursor had reached.
func (c *Cursor) ResumeKeyspace(p *metastorepb.ChangesPosition, complete bool) {
	c.setKeyspaceProgress(p.Origin, &KeyspaceProgress{Position: p, HasAllKeys: complete})
}

// setKeyspaceProgress replaces a keyspace, or removes it if k is nil.
func (c *Cursor) setKeyspaceProgress(origin uint32, k *KeyspaceProgress) {
	if previous := c.progressByKeyspaceOrigin[origin]; previous != nil && !previous.HasAllKeys {
		c.incompleteKeyspaceCount--
	}
	if k == nil {
		delete(c.progressByKeyspaceOrigin, origin)
		return
	}
	if !k.HasAllKeys {
		c.incompleteKeyspaceCount++
	}
	if c.progressByKeyspaceOrigin == nil {
		c.progressByKeyspaceOrigin = map[uint32]*KeyspaceProgress{}
	}
	c.progressByKeyspaceOrigin[origin] = k
}

// NextRequest returns the next request.
func (c *Cursor) NextRequest(caller uint64) *metastorepb.ChangesRequest {
	r := &metastorepb.ChangesRequest{ClusterId: c.ClusterID, Caller: caller}
	for _, k := range c.Keyspaces() {
		r.Positions = append(r.Positions, k.Position)
	}
	return r
}

// BeginBaseSnapshot makes the next requests ask for all keys and descriptions, so that a new cursor can follow the
// responses from this point on.
func (c *Cursor) BeginBaseSnapshot() {
	for _, k := range c.progressByKeyspaceOrigin {
		k.Position = proto.CloneOf(k.Position)
		k.Position.Copying, k.Position.CopyFrom, k.Position.Description = true, nil, 0
	}
}

// ApplyResponse applies the next response. A response from a different cluster resets the cursor first.
// ApplyResponse returns an error if the response does not continue the previous one.
func (c *Cursor) ApplyResponse(r *metastorepb.ChangesResponse) error {
	if r.ClusterId != c.ClusterID {
		*c = Cursor{ClusterID: r.ClusterId}
	}
	for _, origin := range r.Deleted {
		c.setKeyspaceProgress(origin, nil)
	}
	for _, changed := range r.Keyspaces {
		if changed.Position == nil {
			return fmt.Errorf("%w: a keyspace has no position", ErrCorrupt)
		}
		k := &KeyspaceProgress{Position: changed.Position, Description: changed.Description, HasAllKeys: changed.Copied}
		if previous := c.progressByKeyspaceOrigin[k.Position.Origin]; previous != nil && !RestartsStream(changed) {
			if changed.AfterRevision != previous.Position.Revision {
				return fmt.Errorf("%w: the changes after revision %d follow revision %d", ErrCorrupt, changed.AfterRevision, previous.Position.Revision)
			}
			k.Description, k.HasAllKeys = cmp.Or(k.Description, previous.Description), k.HasAllKeys || previous.HasAllKeys
		}
		c.setKeyspaceProgress(k.Position.Origin, k)
	}
	return nil
}

// CheckpointResponse returns a response that brings a new cursor to the positions of this one, with the names
// of the keyspaces. It returns nil while a name is unknown, as after ResumeKeyspace.
func (c *Cursor) CheckpointResponse() *metastorepb.ChangesResponse {
	r := &metastorepb.ChangesResponse{ClusterId: c.ClusterID}
	for _, k := range c.Keyspaces() {
		if k.Description == nil {
			return nil
		}
		p := k.Position
		r.Keyspaces = append(r.Keyspaces, &metastorepb.KeyspaceChanges{
			Position:    &metastorepb.ChangesPosition{Origin: p.Origin, Id: p.Id, Revision: p.Revision, Sub: p.Sub, Sum: p.Sum, Copying: p.Copying},
			Description: &metastorepb.KeyspaceDescription{Name: k.Description.Name},
			Copied:      k.HasAllKeys,
		})
	}
	return r
}

// RestartsStream reports whether c restarts the keyspace's change stream, which invalidates its earlier changes.
func RestartsStream(c *metastorepb.KeyspaceChanges) bool {
	return c.Beginning != metastorepb.ChangesBeginning_CHANGES_GO_ON
}

// Keyspaces returns the keyspaces ordered by the IDs that they were created with, so the default keyspace
// comes first.
func (c *Cursor) Keyspaces() []*KeyspaceProgress {
	all := make([]*KeyspaceProgress, 0, len(c.progressByKeyspaceOrigin))
	for _, origin := range slices.Sorted(maps.Keys(c.progressByKeyspaceOrigin)) {
		all = append(all, c.progressByKeyspaceOrigin[origin])
	}
	return all
}

// KeyspaceCount returns the number of keyspaces.
func (c *Cursor) KeyspaceCount() int { return len(c.progressByKeyspaceOrigin) }

// KeyspaceByOrigin returns the keyspace that was created with the given ID, or nil.
func (c *Cursor) KeyspaceByOrigin(origin uint32) *KeyspaceProgress {
	return c.progressByKeyspaceOrigin[origin]
}

// KeyspaceByName returns the keyspace with the given name, or nil.
func (c *Cursor) KeyspaceByName(name string) *KeyspaceProgress {
	for _, k := range c.progressByKeyspaceOrigin {
		if k.Description.GetName() == name {
			return k
		}
	}
	return nil
}

// HasAllKeys reports whether the responses so far contain all keys of all keyspaces.
func (c *Cursor) HasAllKeys() bool {
	return len(c.progressByKeyspaceOrigin) > 0 && c.incompleteKeyspaceCount == 0
}

// IsReadingBaseSnapshot reports whether a base snapshot of any keyspace is being copied.
func (c *Cursor) IsReadingBaseSnapshot() bool {
	for _, k := range c.progressByKeyspaceOrigin {
		if k.Position.Copying {
			return true
		}
	}
	return false
}
