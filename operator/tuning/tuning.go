// Package tuning derives a member's memory settings and backend quota from the spec, and rejects settings
// that do not fit the container's limits.
//
// Derive is pure, and sets every RocksDB setting. With a memory limit, the caches, the memtables and the Go
// heap together stay below it. The controller reports the result in status.effectiveTuning and passes it to
// operator/resources. No other package computes these sizes.
package tuning

import (
	"fmt"
	"math"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"metastore.io/metastore/api/v1alpha1"
)

const mib = int64(1) << 20

const (
	// assumedMemoryBytes is the memory that RocksDB is tuned for if the spec has neither a limit nor a
	// request.
	assumedMemoryBytes = 1024 * mib
	// assumedCPUMillis is the CPU that RocksDB is tuned for if the spec has neither a limit nor a request.
	assumedCPUMillis = 2000

	// maxRocksDBMemoryPercent is the maximum share of the memory limit for RocksDB's block cache and
	// memtables. The key index and the Raft log cache need the rest, in the Go heap.
	maxRocksDBMemoryPercent = 60
	// reservedMemoryPercent is the share of the memory limit that is reserved for memory outside the Go heap
	// and RocksDB's caches: stacks, RocksDB iterators and allocator overhead.
	reservedMemoryPercent = 15
	// maxInMemoryDataPercent is the maximum share of the memory limit for the Memory engine's data. The garbage
	// collector and the index need the rest.
	maxInMemoryDataPercent = 75

	defaultQuotaBytes = 2048 * mib
	// maxVolumeHeadroomBytes caps the space on a volume that is kept out of the quota, for the WAL and
	// temporary files.
	maxVolumeHeadroomBytes = 2048 * mib
)

// Derive computes the effective memory settings and quota for a spec. If a setting is out of range, the error
// names the field, its value and the allowed range. The settings are still returned in that case, but only
// for reporting in the status.
func Derive(spec *v1alpha1.MetaStoreClusterSpec) (v1alpha1.EffectiveTuning, error) {
	limit := memoryLimitBytes(spec)
	out := v1alpha1.EffectiveTuning{QuotaBackendBytes: effectiveQuotaBytes(spec, limit)}
	if spec.Engine == v1alpha1.EngineMemory {
		out.GoMemLimitBytes = roundDownToMiB(percentOfBytes(limit, 100-reservedMemoryPercent))
		return out, checkQuotaFitsMemory(spec, limit)
	}
	out.RocksDB = deriveRocksDBSettings(spec)
	native := maxRocksDBMemoryBytes(out.RocksDB)
	if limit > 0 {
		out.GoMemLimitBytes = roundDownToMiB(max(percentOfBytes(limit, 100-reservedMemoryPercent)-native,
			percentOfBytes(limit, 100-reservedMemoryPercent-maxRocksDBMemoryPercent)))
	}
	return out, checkRocksDBMemoryBudget(out.RocksDB, limit)
}

// deriveRocksDBSettings derives every RocksDB setting, and then applies the overrides of the Custom profile.
func deriveRocksDBSettings(spec *v1alpha1.MetaStoreClusterSpec) *v1alpha1.EffectiveRocksDB {
	r := autoTuneRocksDB(spec)
	custom := spec.RocksDB
	if custom == nil || custom.Profile != v1alpha1.RocksDBCustom {
		return r
	}
	overrideBytesIfSet(&r.BlockCacheBytes, custom.BlockCacheSize)
	overrideBytesIfSet(&r.WriteBufferBytes, custom.WriteBufferSize)
	overrideBytesIfSet(&r.BytesPerSync, custom.BytesPerSync)
	overrideIntIfSet(&r.MaxWriteBufferNumber, custom.MaxWriteBufferNumber)
	overrideIntIfSet(&r.MaxBackgroundJobs, custom.MaxBackgroundJobs)
	overrideIntIfSet(&r.BloomBitsPerKey, custom.BloomBitsPerKey)
	overrideIntIfSet(&r.MaxOpenFiles, custom.MaxOpenFiles)
	overrideIntIfSet(&r.Level0FileNumCompactionTrigger, custom.Level0FileNumCompactionTrigger)
	overrideIntIfSet(&r.Level0SlowdownWritesTrigger, custom.Level0SlowdownWritesTrigger)
	overrideIntIfSet(&r.Level0StopWritesTrigger, custom.Level0StopWritesTrigger)
	if custom.Compression != "" {
		r.Compression = custom.Compression
	}
	return r
}

// autoTuneRocksDB gives a quarter of the memory to the block cache and an eighth to the memtables. These shares
// are small because a metadata store mostly reads its index, which is in the Go heap.
func autoTuneRocksDB(spec *v1alpha1.MetaStoreClusterSpec) *v1alpha1.EffectiveRocksDB {
	memory := resourceLimitOrRequest(spec, corev1.ResourceMemory, assumedMemoryBytes, (*resource.Quantity).Value)
	cpuMillis := resourceLimitOrRequest(spec, corev1.ResourceCPU, assumedCPUMillis, (*resource.Quantity).MilliValue)
	const buffers = 4
	return &v1alpha1.EffectiveRocksDB{
		BlockCacheBytes:                max(roundDownToMiB(memory/4), 8*mib),
		WriteBufferBytes:               min(max(roundDownToMiB(memory/8/buffers), 4*mib), 64*mib),
		MaxWriteBufferNumber:           buffers,
		MaxBackgroundJobs:              int32(min(max((cpuMillis+999)/1000, 2), 8)),
		BloomBitsPerKey:                10,
		Compression:                    v1alpha1.CompressionLZ4,
		MaxOpenFiles:                   1024,
		Level0FileNumCompactionTrigger: v1alpha1.DefaultLevel0CompactionTrigger,
		Level0SlowdownWritesTrigger:    v1alpha1.DefaultLevel0SlowdownTrigger,
		Level0StopWritesTrigger:        v1alpha1.DefaultLevel0StopTrigger,
		BytesPerSync:                   mib,
	}
}

// maxRocksDBMemoryBytes returns the memory that RocksDB uses when its block cache and memtables are full. The
// sum is capped at math.MaxInt64 to avoid overflow, because the CRD has no upper limit for the block cache.
func maxRocksDBMemoryBytes(r *v1alpha1.EffectiveRocksDB) int64 {
	memtables := r.WriteBufferBytes * int64(r.MaxWriteBufferNumber)
	return min(r.BlockCacheBytes, math.MaxInt64-memtables) + memtables
}

func checkRocksDBMemoryBudget(r *v1alpha1.EffectiveRocksDB, limit int64) error {
	allowed := percentOfBytes(limit, maxRocksDBMemoryPercent)
	if limit == 0 || maxRocksDBMemoryBytes(r) <= allowed {
		return nil
	}
	return fmt.Errorf("rocksdb.blockCacheSize (%s) + rocksdb.writeBufferSize (%s) x rocksdb.maxWriteBufferNumber (%d) is %s; it "+
		"must be at most %d%% of resources.limits.memory (%s), which is %s",
		formatBytes(r.BlockCacheBytes), formatBytes(r.WriteBufferBytes), r.MaxWriteBufferNumber, formatBytes(maxRocksDBMemoryBytes(r)),
		maxRocksDBMemoryPercent, formatBytes(limit), formatBytes(allowed))
}

// effectiveQuotaBytes returns the spec's quota, capped at what fits on the volume, or else the default quota.
func effectiveQuotaBytes(spec *v1alpha1.MetaStoreClusterSpec, limit int64) int64 {
	if spec.Server != nil && spec.Server.QuotaBackendBytes != nil {
		return min(spec.Server.QuotaBackendBytes.Value(), maxQuotaForVolume(spec))
	}
	return deriveDefaultQuota(spec, limit, 3)
}

// deriveDefaultQuota returns the backend quota for a spec that sets none. The quota is the volume size
// divided by divisor (usually 3), which leaves space for the WAL and for the copy that defragmentation
// writes. It is capped at 2Gi unless storage.autoGrow is set, and at half of the memory limit for the Memory
// engine.
func deriveDefaultQuota(spec *v1alpha1.MetaStoreClusterSpec, limit, divisor int64) int64 {
	q := roundDownToMiB(spec.Storage.Size.Value() / divisor)
	if spec.Storage.AutoGrow == nil {
		q = min(q, defaultQuotaBytes)
	}
	if spec.Engine == v1alpha1.EngineMemory && limit > 0 {
		q = min(q, roundDownToMiB(limit/2))
	}
	return q
}

// maxQuotaForVolume returns the largest quota that fits on the volume: its size minus the space for the WAL
// and for new files that are written before old ones are deleted. The Memory engine gets half of that,
// because it writes each snapshot next to the previous one. The server caps a larger quota at the same value.
func maxQuotaForVolume(spec *v1alpha1.MetaStoreClusterSpec) int64 {
	v := spec.Storage.Size.Value()
	if spec.Engine == v1alpha1.EngineMemory {
		return (v - min(v/4, maxVolumeHeadroomBytes)) / 2
	}
	return v - min(3*min(v, 8*maxVolumeHeadroomBytes)/8, maxVolumeHeadroomBytes)
}

// PreserveLargerDefaultQuota returns previous, the cluster's current quota, if it is the larger default of
// earlier operator versions (half of the volume). Otherwise it returns derived. Lowering the quota during an
// operator upgrade could trigger a NOSPACE alarm.
func PreserveLargerDefaultQuota(spec *v1alpha1.MetaStoreClusterSpec, previous, derived int64) int64 {
	hasExplicitQuota := spec.Server != nil && spec.Server.QuotaBackendBytes != nil
	if hasExplicitQuota || previous <= derived || previous > deriveDefaultQuota(spec, memoryLimitBytes(spec), 2) {
		return derived
	}
	return min(previous, maxQuotaForVolume(spec))
}

// QuotaCapMessage returns a message if the spec's quota does not fit on the volume, and otherwise "".
func QuotaCapMessage(spec *v1alpha1.MetaStoreClusterSpec) string {
	if spec.Server == nil || spec.Server.QuotaBackendBytes == nil || spec.Server.QuotaBackendBytes.Value() <= maxQuotaForVolume(spec) {
		return ""
	}
	return fmt.Sprintf(
		"server.quotaBackendBytes is %s, but a %s volume fits only %s of data in addition to the WAL, so the quota is lowered to "+
			"that; raise storage.size for more",
		spec.Server.QuotaBackendBytes, &spec.Storage.Size, formatBytes(roundDownToMiB(maxQuotaForVolume(spec))))
}

func checkQuotaFitsMemory(spec *v1alpha1.MetaStoreClusterSpec, limit int64) error {
	q := effectiveQuotaBytes(spec, limit)
	allowed := percentOfBytes(limit, maxInMemoryDataPercent)
	if limit == 0 || q <= allowed {
		return nil
	}
	return fmt.Errorf("server.quotaBackendBytes is %s, and the Memory engine keeps all data in memory; it must be at most %d%% "+
		"of resources.limits.memory (%s), which is %s", formatBytes(q), maxInMemoryDataPercent, formatBytes(limit), formatBytes(allowed))
}

// memoryLimitBytes returns the container's memory limit in bytes, or 0 if there is none.
func memoryLimitBytes(spec *v1alpha1.MetaStoreClusterSpec) int64 {
	if spec.Resources == nil {
		return 0
	}
	return spec.Resources.Limits.Memory().Value()
}

// resourceLimitOrRequest returns the limit of the named resource, or else its request, or else fallback.
func resourceLimitOrRequest(
	spec *v1alpha1.MetaStoreClusterSpec, name corev1.ResourceName, fallback int64, read func(*resource.Quantity) int64,
) int64 {
	if spec.Resources == nil {
		return fallback
	}
	for _, list := range []corev1.ResourceList{spec.Resources.Limits, spec.Resources.Requests} {
		if q, ok := list[name]; ok && !q.IsZero() {
			return read(&q)
		}
	}
	return fallback
}
