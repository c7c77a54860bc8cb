package memory

import "slices"

// sweep moves the live rows of sparse chunks to the active chunk. It examines at most limit rows, stops after
// moving maxBytes, and reports whether more work remains.
func (s *space) sweep(limit, maxBytes int) (more bool) {
	h := s.heap
	var buf keyBuffer
	for ; len(h.sparse) > 0; limit-- {
		if limit == 0 || maxBytes <= 0 {
			return true
		}
		number := h.sparse[0]
		c := h.chunk(number)
		if c.live == 0 || s.sweptTo == c.used {
			h.sparse, s.sweptTo = slices.Delete(h.sparse, 0, 1), 0
			h.free(number)
			continue
		}
		p := place{number, uint32(s.sweptTo)}
		key, value, size := h.row(p, &buf)
		s.sweptTo += size
		if r, newest := s.holder(key, p); r != nil {
			to := h.put(key, value)
			r.place = to.place
			maxBytes -= size
			h.drop(p, size)
			if newest && !r.deleted() {
				s.heldBytes += int64(to.size - size)
			}
		}
	}
	return false
}

// versionStoredAt returns the version of a key whose bytes are at p, or nil if they were dropped, and reports
// whether it is the latest version.
func (s *space) holder(key []byte, p place) (r *row, newest bool) {
	r = s.tree.get(key)
	if r == nil || r.place == p {
		return r, true
	}
	if r.older() {
		versions := s.older[string(key)]
		for i := range versions {
			if versions[i].place == p {
				return &versions[i], false
			}
		}
	}
	return nil, false
}
