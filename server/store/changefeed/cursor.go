package changefeed

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// Cursor tracks how far a client has read the changes of each keyspace. It follows the responses of
// ReadChanges, but does not store their rows. The zero value tracks no keyspaces.
type Cursor struct {
	ClusterID                    uint64
	progressByOriginalKeyspaceID map[uint32]*KeyspaceProgress
	// incompleteKeyspaceCount is the number of keyspaces whose base snapshot (the initial copy of all keys)
	// has not been fully received.
	incompleteKeyspaceCount int
}

// KeyspaceProgress is a Cursor's state for one keyspace. Its protobuf messages are replaced, never modified.
type KeyspaceProgress struct {
	Position *metastorepb.ChangesPosition
	// Description holds the keyspace's name, settings, users and roles. It is nil until a response has
	// included them.
	Description *metastorepb.KeyspaceDescription
	// HasReceivedAllKeys is true if the responses so far contain all of the keyspace's keys.
	HasReceivedAllKeys bool
}

// ResumeKeyspace makes the cursor continue reading a keyspace from position p, which an earlier cursor had
// reached. complete says whether that cursor had received all of the keyspace's keys.
func (c *Cursor) ResumeKeyspace(p *metastorepb.ChangesPosition, complete bool) {
	c.setKeyspaceProgress(p.Origin, &KeyspaceProgress{Position: p, HasReceivedAllKeys: complete})
}

// setKeyspaceProgress stores k as the progress of a keyspace, which is identified by the ID that it was
// created with. If k is nil, the cursor stops tracking the keyspace.
func (c *Cursor) setKeyspaceProgress(originalID uint32, k *KeyspaceProgress) {
	if previous := c.progressByOriginalKeyspaceID[originalID]; previous != nil && !previous.HasReceivedAllKeys {
		c.incompleteKeyspaceCount--
	}
	if k == nil {
		delete(c.progressByOriginalKeyspaceID, originalID)
		return
	}
	if !k.HasReceivedAllKeys {
		c.incompleteKeyspaceCount++
	}
	if c.progressByOriginalKeyspaceID == nil {
		c.progressByOriginalKeyspaceID = map[uint32]*KeyspaceProgress{}
	}
	c.progressByOriginalKeyspaceID[originalID] = k
}

// NextRequest returns the request for the changes that follow the cursor's current positions.
func (c *Cursor) NextRequest(readerID uint64) *metastorepb.ChangesRequest {
	r := &metastorepb.ChangesRequest{ClusterId: c.ClusterID, Caller: readerID}
	for _, k := range c.Keyspaces() {
		r.Positions = append(r.Positions, k.Position)
	}
	return r
}

// BeginBaseSnapshot makes the next requests ask for a new copy of all keys and of each keyspace's settings,
// users and roles. A reader can then reconstruct the keyspaces from the responses that follow, without the
// earlier ones.
func (c *Cursor) BeginBaseSnapshot() {
	for _, k := range c.progressByOriginalKeyspaceID {
		k.Position = proto.CloneOf(k.Position)
		k.Position.Copying = true
		k.Position.CopyFrom = nil
		k.Position.Description = 0
	}
}

// ApplyResponse advances the cursor past the next change feed response. A response from a different cluster
// resets the cursor first. ApplyResponse returns an error if the response does not start at the revision
// where the previous one ended.
func (c *Cursor) ApplyResponse(r *metastorepb.ChangesResponse) error {
	if r.ClusterId != c.ClusterID {
		*c = Cursor{ClusterID: r.ClusterId}
	}
	for _, originalID := range r.Deleted {
		c.setKeyspaceProgress(originalID, nil)
	}
	for _, changed := range r.Keyspaces {
		if changed.Position == nil {
			return fmt.Errorf("%w: a keyspace in the response is missing its change feed position", ErrCorrupt)
		}
		k := &KeyspaceProgress{Position: changed.Position, Description: changed.Description, HasReceivedAllKeys: changed.Copied}
		if previous := c.progressByOriginalKeyspaceID[k.Position.Origin]; previous != nil && !RestartsChangeFeed(changed) {
			if changed.AfterRevision != previous.Position.Revision {
				return fmt.Errorf("%w: the response continues from revision %d, but the previous response ended at revision %d",
					ErrCorrupt, changed.AfterRevision, previous.Position.Revision)
			}
			k.Description = cmp.Or(k.Description, previous.Description)
			k.HasReceivedAllKeys = k.HasReceivedAllKeys ||
				previous.HasReceivedAllKeys
		}
		c.setKeyspaceProgress(k.Position.Origin, k)
	}
	return nil
}

// EncodePositionsAsResponse saves the cursor's positions and keyspace names as a response without rows.
// Applying that response to a new cursor restores them. It returns nil if the cursor has not received the
// name of some keyspace yet.
func (c *Cursor) EncodePositionsAsResponse() *metastorepb.ChangesResponse {
	r := &metastorepb.ChangesResponse{ClusterId: c.ClusterID}
	for _, k := range c.Keyspaces() {
		if k.Description == nil {
			return nil
		}
		p := k.Position
		r.Keyspaces = append(r.Keyspaces, &metastorepb.KeyspaceChanges{
			Position: &metastorepb.ChangesPosition{
				Origin: p.Origin, Id: p.Id, Revision: p.Revision, Sub: p.Sub, Sum: p.Sum, Copying: p.Copying,
			},
			Description: &metastorepb.KeyspaceDescription{Name: k.Description.Name},
			Copied:      k.HasReceivedAllKeys,
		})
	}
	return r
}

// RestartsChangeFeed reports whether c starts the keyspace's change feed over with a new copy of all keys, in
// which case the client must discard the changes that it received earlier.
func RestartsChangeFeed(c *metastorepb.KeyspaceChanges) bool {
	return c.Beginning != metastorepb.ChangesBeginning_CHANGES_GO_ON
}

// Keyspaces returns the keyspaces ordered by the IDs that they were created with, so the default keyspace
// comes first.
func (c *Cursor) Keyspaces() []*KeyspaceProgress {
	all := make([]*KeyspaceProgress, 0, len(c.progressByOriginalKeyspaceID))
	for _, originalID := range slices.Sorted(maps.Keys(c.progressByOriginalKeyspaceID)) {
		all = append(all, c.progressByOriginalKeyspaceID[originalID])
	}
	return all
}

// KeyspaceCount returns the number of keyspaces.
func (c *Cursor) KeyspaceCount() int { return len(c.progressByOriginalKeyspaceID) }

// KeyspaceByOriginalID returns the keyspace that was created with the given ID, or nil.
func (c *Cursor) KeyspaceByOriginalID(originalID uint32) *KeyspaceProgress {
	return c.progressByOriginalKeyspaceID[originalID]
}

// KeyspaceByName returns the keyspace with the given name, or nil.
func (c *Cursor) KeyspaceByName(name string) *KeyspaceProgress {
	for _, k := range c.progressByOriginalKeyspaceID {
		if k.Description.GetName() == name {
			return k
		}
	}
	return nil
}

// HasReceivedAllKeys reports whether the responses so far contain all keys of all keyspaces.
func (c *Cursor) HasReceivedAllKeys() bool {
	return len(c.progressByOriginalKeyspaceID) > 0 && c.incompleteKeyspaceCount == 0
}

// IsReadingBaseSnapshot reports whether the cursor is still receiving a base snapshot (a full copy of the
// keys) of any keyspace.
func (c *Cursor) IsReadingBaseSnapshot() bool {
	for _, k := range c.progressByOriginalKeyspaceID {
		if k.Position.Copying {
			return true
		}
	}
	return false
}
