package memory

import "slices"

// compactFragmentedChunks moves the live rows out of the fragmented chunks that the arena has queued, and frees
// those chunks. It examines at most limit rows, stops after moving maxBytes, and reports whether more work
// remains.
func (s *versionedTable) compactFragmentedChunks(limit, maxBytes int) (more bool) {
	h := s.arena
	var buf revisionKeyBuffer
	for ; len(h.fragmentedChunkIndexes) > 0; limit-- {
		if limit == 0 || maxBytes <= 0 {
			return true
		}
		chunkIndex := h.fragmentedChunkIndexes[0]
		c := h.chunkAt(chunkIndex)
		if c.liveBytes == 0 || s.chunkCompactionOffset == c.usedBytes {
			h.fragmentedChunkIndexes = slices.Delete(h.fragmentedChunkIndexes, 0, 1)
			s.chunkCompactionOffset = 0
			h.freeChunk(chunkIndex)
			continue
		}
		p := arenaLocation{chunkIndex, uint32(s.chunkCompactionOffset)}
		key, value, size := h.decodeRowAt(p, &buf)
		s.chunkCompactionOffset += size
		if r, newest := s.findVersionByLocation(key, p); r != nil {
			to := h.appendRow(key, value)
			r.arenaLocation = to.arenaLocation
			maxBytes -= size
			h.markRowAsGarbage(p, size)
			if newest && !r.isTombstone() {
				s.liveArenaBytes += int64(to.sizeBytes - size)
			}
		}
	}
	return false
}

// findVersionByLocation returns the version of key that is stored at arena location p, or nil if that version is no
// longer needed. newest reports whether it is the key's latest version.
func (s *versionedTable) findVersionByLocation(key []byte, p arenaLocation) (r *rowVersion, newest bool) {
	r = s.latestVersions.get(key)
	if r == nil || r.arenaLocation == p {
		return r, true
	}
	if r.hasOlderVersions() {
		versions := s.olderVersionsByKey[string(key)]
		for i := range versions {
			if versions[i].arenaLocation == p {
				return &versions[i], false
			}
		}
	}
	return nil, false
}
