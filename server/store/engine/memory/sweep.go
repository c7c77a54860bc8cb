package memory

import "slices"

// sweep moves the live rows of sparse chunks to the active chunk. It examines at most limit rows, stops after
// moving maxBytes, and reports whether more work remains.
func (s *space) sweep(limit, maxBytes int) (more bool) {
	h := s.arena
	var buf keyBuffer
	for ; len(h.sparse) > 0; limit-- {
		if limit == 0 || maxBytes <= 0 {
			return true
		}
		chunkIndex := h.sparse[0]
		c := h.chunk(chunkIndex)
		if c.live == 0 || s.sweepOffset == c.used {
			h.sparse, s.sweepOffset = slices.Delete(h.sparse, 0, 1), 0
			h.free(chunkIndex)
			continue
		}
		p := location{chunkIndex, uint32(s.sweepOffset)}
		key, value, size := h.row(p, &buf)
		s.sweepOffset += size
		if r, newest := s.versionStoredAt(key, p); r != nil {
			to := h.put(key, value)
			r.location = to.location
			maxBytes -= size
			h.drop(p, size)
			if newest && !r.deleted() {
				s.arenaBytes += int64(to.size - size)
			}
		}
	}
	return false
}

// versionStoredAt returns the version of a key whose bytes are at p, or nil if they were dropped, and reports
// whether it is the latest version.
func (s *space) versionStoredAt(key []byte, p location) (r *row, newest bool) {
	r = s.tree.get(key)
	if r == nil || r.location == p {
		return r, true
	}
	if r.hasOlder() {
		versions := s.older[string(key)]
		for i := range versions {
			if versions[i].location == p {
				return &versions[i], false
			}
		}
	}
	return nil, false
}
