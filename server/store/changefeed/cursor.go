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
	ClusterID uint64
	keyspaces map[uint32]*Keyspace
	// incompleteKeyspaceCount is the number of keyspaces whose base snapshot has not been fully received.
	incomplete int
}

// Keyspace is a Cursor's state for one keyspace. Its protobuf messages are replaced, never modified.
type Keyspace struct {
	Position *metastorepb.ChangesPosition
	// Description is nil until a response has included it.
	Description *metastorepb.KeyspaceDescription
	// Complete is true if the responses so far contain all of the keyspace's keys.
	Complete bool
}

// Resume adds a keyspace at the position that an earlier cursor had reached.
func (c *Cursor) Resume(p *metastorepb.ChangesPosition, complete bool) {
	c.set(p.Origin, &Keyspace{Position: p, Complete: complete})
}

// set replaces a keyspace, or removes it if k is nil.
func (c *Cursor) set(origin uint32, k *Keyspace) {
	if previous := c.keyspaces[origin]; previous != nil && !previous.Complete {
		c.incomplete--
	}
	if k == nil {
		delete(c.keyspaces, origin)
		return
	}
	if !k.Complete {
		c.incomplete++
	}
	if c.keyspaces == nil {
		c.keyspaces = map[uint32]*Keyspace{}
	}
	c.keyspaces[origin] = k
}

// Request returns the next request.
func (c *Cursor) Request(caller uint64) *metastorepb.ChangesRequest {
	r := &metastorepb.ChangesRequest{ClusterId: c.ClusterID, Caller: caller}
	for _, k := range c.Keyspaces() {
		r.Positions = append(r.Positions, k.Position)
	}
	return r
}

// BeginCopy makes the next requests ask for all keys and descriptions, so that a new cursor can follow the
// responses from this point on.
func (c *Cursor) BeginCopy() {
	for _, k := range c.keyspaces {
		k.Position = proto.CloneOf(k.Position)
		k.Position.Copying, k.Position.CopyFrom, k.Position.Description = true, nil, 0
	}
}

// ApplyResponse applies the next response. A response from a different cluster resets the cursor first.
// ApplyResponse returns an error if the response does not continue the previous one.
func (c *Cursor) Add(r *metastorepb.ChangesResponse) error {
	if r.ClusterId != c.ClusterID {
		*c = Cursor{ClusterID: r.ClusterId}
	}
	for _, origin := range r.Deleted {
		c.set(origin, nil)
	}
	for _, changed := range r.Keyspaces {
		if changed.Position == nil {
			return fmt.Errorf("%w: a keyspace has no position", ErrCorrupt)
		}
		k := &Keyspace{Position: changed.Position, Description: changed.Description, Complete: changed.Copied}
		if previous := c.keyspaces[k.Position.Origin]; previous != nil && !Restarts(changed) {
			if changed.AfterRevision != previous.Position.Revision {
				return fmt.Errorf("%w: the changes after revision %d follow revision %d", ErrCorrupt, changed.AfterRevision, previous.Position.Revision)
			}
			k.Description, k.Complete = cmp.Or(k.Description, previous.Description), k.Complete || previous.Complete
		}
		c.set(k.Position.Origin, k)
	}
	return nil
}

// CheckpointResponse returns a response that brings a new cursor to the positions of this one, with the names
// of the keyspaces. It returns nil while a name is unknown, as after ResumeKeyspace.
func (c *Cursor) Checkpoint() *metastorepb.ChangesResponse {
	r := &metastorepb.ChangesResponse{ClusterId: c.ClusterID}
	for _, k := range c.Keyspaces() {
		if k.Description == nil {
			return nil
		}
		p := k.Position
		r.Keyspaces = append(r.Keyspaces, &metastorepb.KeyspaceChanges{
			Position:    &metastorepb.ChangesPosition{Origin: p.Origin, Id: p.Id, Revision: p.Revision, Sub: p.Sub, Sum: p.Sum, Copying: p.Copying},
			Description: &metastorepb.KeyspaceDescription{Name: k.Description.Name},
			Copied:      k.Complete,
		})
	}
	return r
}

// Restarts reports whether c restarts the keyspace's change stream, which invalidates its earlier changes.
func Restarts(c *metastorepb.KeyspaceChanges) bool {
	return c.Beginning != metastorepb.ChangesBeginning_CHANGES_GO_ON
}

// Keyspaces returns the keyspaces ordered by the IDs that they were created with, so the default keyspace
// comes first.
func (c *Cursor) Keyspaces() []*Keyspace {
	all := make([]*Keyspace, 0, len(c.keyspaces))
	for _, origin := range slices.Sorted(maps.Keys(c.keyspaces)) {
		all = append(all, c.keyspaces[origin])
	}
	return all
}

// Len returns the number of keyspaces.
func (c *Cursor) Len() int { return len(c.keyspaces) }

// KeyspaceByOrigin returns the keyspace that was created with the given ID, or nil.
func (c *Cursor) Get(origin uint32) *Keyspace { return c.keyspaces[origin] }

// Find returns the keyspace with the given name, or nil.
func (c *Cursor) Find(name string) *Keyspace {
	for _, k := range c.keyspaces {
		if k.Description.GetName() == name {
			return k
		}
	}
	return nil
}

// Complete reports whether the responses so far contain all keys of all keyspaces.
func (c *Cursor) Complete() bool { return len(c.keyspaces) > 0 && c.incomplete == 0 }

// Copying reports whether a base snapshot of any keyspace is being copied.
func (c *Cursor) Copying() bool {
	for _, k := range c.keyspaces {
		if k.Position.Copying {
			return true
		}
	}
	return false
}
