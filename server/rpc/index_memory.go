package rpc

import (
	"encoding/json"

	"metastore.io/metastore/server/rpc/metastorepb"
)

var (
	descIndexMemory = newMetricDesc("metastore_index_memory_bytes",
		"Estimated memory of the key indexes of all keyspaces.")
	descIndexMemoryCompactable = newMetricDesc("metastore_index_memory_compactable_bytes",
		"Estimated key index memory of history and deleted keys in writable keyspaces.")
	descIndexMemoryLimit = newMetricDesc("metastore_index_memory_limit_bytes",
		"Key index memory at which the member raises NOSPACE, or 0 if the Go heap has no limit.")
)

func (m *memberMetricsCollector) collectIndexMemoryMetrics(gauge emitGaugeFunc) {
	memory := m.server.backend.Keyspace().IndexMemory()
	gauge(descIndexMemory, float64(memory.UsedBytes))
	gauge(descIndexMemoryCompactable, float64(memory.CompactableBytes))
	gauge(descIndexMemoryLimit, float64(memory.LimitBytes))
}

// formatIndexMemory returns the value of metastorepb.IndexMemoryHeader.
func (s *Server) formatIndexMemory() string {
	m := s.backend.Keyspace().IndexMemory()
	text, _ := json.Marshal(metastorepb.IndexMemory{ // numbers and booleans cannot fail
		UsedBytes:          m.UsedBytes,
		LimitBytes:         m.LimitBytes,
		LacksHeadroom:      !m.HasHeadroom(),
		CompactionSuffices: m.HasHeadroomIfCompacted(),
		KeyspaceID:         uint32(m.Largest.KeyspaceID),
		IsCompacting:       m.Largest.IsCompacting,
	})
	return string(text)
}
