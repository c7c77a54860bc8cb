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

	// maxNativePercent is the maximum share of the memory limit for RocksDB's block cache and memtables. The
	// key index and the Raft log cache need the rest, in the Go heap.
	maxNativePercent = 60
	// reservePercent is the share of the memory limit that is reserved for everything else: stacks, RocksDB
	// iterators and allocator overhead.
	reservePercent = 15
	// maxDataPercent is the maximum share of the memory limit for the Memory engine's data. The garbage
	// collector and the index need the rest.
	maxDataPercent = 75

	defaultQuotaBytes = 2048 * mib
	// maxHeadroomBytes caps the volume space that is reserved in addition to the data.
	maxHeadroomBytes = 2048 * mib
)

// Derive computes the effective settings for a spec. An error names the field, its value and the allowed
// range. Settings that are returned with an error are the requested ones, and are used only in the status.
func Derive(spec *v1alpha1.MetaStoreClusterSpec) (v1alpha1.EffectiveTuning, error) {
	limit := memoryLimit(spec)
	out := v1alpha1.EffectiveTuning{QuotaBackendBytes: quota(spec, limit)}
	if spec.Engine == v1alpha1.EngineMemory {
		out.GoMemLimitBytes = roundDownToMiB(percent(limit, 100-reservePercent))
		return out, checkQuota(spec, limit)
	}
	out.RocksDB = rocksdb(spec)
	native := nativeBytes(out.RocksDB)
	if limit > 0 {
		out.GoMemLimitBytes = roundDownToMiB(max(percent(limit, 100-reservePercent)-native, percent(limit, 100-reservePercent-maxNativePercent)))
	}
	return out, checkBudget(out.RocksDB, limit)
}

// rocksdb derives every RocksDB setting, and then applies the overrides of the Custom profile.
func rocksdb(spec *v1alpha1.MetaStoreClusterSpec) *v1alpha1.EffectiveRocksDB {
	r := autoRocksDB(spec)
	custom := spec.RocksDB
	if custom == nil || custom.Profile != v1alpha1.RocksDBCustom {
		return r
	}
	setBytes(&r.BlockCacheBytes, custom.BlockCacheSize)
	setBytes(&r.WriteBufferBytes, custom.WriteBufferSize)
	setBytes(&r.BytesPerSync, custom.BytesPerSync)
	setInt(&r.MaxWriteBufferNumber, custom.MaxWriteBufferNumber)
	setInt(&r.MaxBackgroundJobs, custom.MaxBackgroundJobs)
	setInt(&r.BloomBitsPerKey, custom.BloomBitsPerKey)
	setInt(&r.MaxOpenFiles, custom.MaxOpenFiles)
	setInt(&r.Level0FileNumCompactionTrigger, custom.Level0FileNumCompactionTrigger)
	setInt(&r.Level0SlowdownWritesTrigger, custom.Level0SlowdownWritesTrigger)
	setInt(&r.Level0StopWritesTrigger, custom.Level0StopWritesTrigger)
	if custom.Compression != "" {
		r.Compression = custom.Compression
	}
	return r
}

// autoRocksDB gives a quarter of the memory to the block cache and an eighth to the memtables. These shares
// are small because a metadata store mostly reads its index, which is in the Go heap.
func autoRocksDB(spec *v1alpha1.MetaStoreClusterSpec) *v1alpha1.EffectiveRocksDB {
	memory := limitOrRequest(spec, corev1.ResourceMemory, assumedMemoryBytes, (*resource.Quantity).Value)
	cpuMillis := limitOrRequest(spec, corev1.ResourceCPU, assumedCPUMillis, (*resource.Quantity).MilliValue)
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

// nativeBytes returns the memory that RocksDB uses with full caches and memtables. The sum saturates, because
// the CRD has no upper limit for the block cache.
func nativeBytes(r *v1alpha1.EffectiveRocksDB) int64 {
	memtables := r.WriteBufferBytes * int64(r.MaxWriteBufferNumber)
	return min(r.BlockCacheBytes, math.MaxInt64-memtables) + memtables
}

func checkBudget(r *v1alpha1.EffectiveRocksDB, limit int64) error {
	allowed := percent(limit, maxNativePercent)
	if limit == 0 || nativeBytes(r) <= allowed {
		return nil
	}
	return fmt.Errorf("rocksdb.blockCacheSize (%s) + rocksdb.writeBufferSize (%s) x rocksdb.maxWriteBufferNumber (%d) is %s; it "+
		"must be at most %d%% of resources.limits.memory (%s), which is %s",
		formatBytes(r.BlockCacheBytes), formatBytes(r.WriteBufferBytes), r.MaxWriteBufferNumber, formatBytes(nativeBytes(r)),
		maxNativePercent, formatBytes(limit), formatBytes(allowed))
}

// quota returns the spec's quota, capped at what fits on the volume, or else the default quota.
func quota(spec *v1alpha1.MetaStoreClusterSpec, limit int64) int64 {
	if spec.Server != nil && spec.Server.QuotaBackendBytes != nil {
		return min(spec.Server.QuotaBackendBytes.Value(), maxQuota(spec))
	}
	return defaultQuota(spec, limit, 3)
}

// defaultQuota returns the server's usual 2Gi if the volume and the memory are large enough, so that the
// NOSPACE alarm fires before the disk fills up or the OOM killer strikes. On a small volume, and always with
// storage.autoGrow, the quota is the volume size divided by divisor, usually 3: the WAL needs space, and a
// defragmentation needs space for a second copy.
func defaultQuota(spec *v1alpha1.MetaStoreClusterSpec, limit, divisor int64) int64 {
	q := roundDownToMiB(spec.Storage.Size.Value() / divisor)
	if spec.Storage.AutoGrow == nil {
		q = min(q, defaultQuotaBytes)
	}
	if spec.Engine == v1alpha1.EngineMemory && limit > 0 {
		q = min(q, roundDownToMiB(limit/2))
	}
	return q
}

// maxQuota returns the volume size minus the space for the WAL and for new files that are written before old
// ones are deleted. The Memory engine writes each snapshot next to the previous one. The server caps a larger
// quota at the same value.
func maxQuota(spec *v1alpha1.MetaStoreClusterSpec) int64 {
	v := spec.Storage.Size.Value()
	if spec.Engine == v1alpha1.EngineMemory {
		return (v - min(v/4, maxHeadroomBytes)) / 2
	}
	return v - min(3*min(v, 8*maxHeadroomBytes)/8, maxHeadroomBytes)
}

// PreserveQuota returns the quota for a cluster that may already have a larger default quota, because earlier
// versions used half of the volume. Such a quota is kept, so that an operator upgrade does not trigger a
// NOSPACE alarm.
func PreserveQuota(spec *v1alpha1.MetaStoreClusterSpec, previous, derived int64) int64 {
	if spec.Server != nil && spec.Server.QuotaBackendBytes != nil || previous <= derived || previous > defaultQuota(spec, memoryLimit(spec), 2) {
		return derived
	}
	return min(previous, maxQuota(spec))
}

// QuotaCapMessage returns a message if the spec's quota does not fit on the volume, and otherwise "".
func QuotaCapMessage(spec *v1alpha1.MetaStoreClusterSpec) string {
	if spec.Server == nil || spec.Server.QuotaBackendBytes == nil || spec.Server.QuotaBackendBytes.Value() <= maxQuota(spec) {
		return ""
	}
	return fmt.Sprintf(
		"server.quotaBackendBytes is %s, but a %s volume fits only %s of data in addition to the WAL, so the quota is lowered to "+
			"that; raise storage.size for more",
		spec.Server.QuotaBackendBytes, &spec.Storage.Size, formatBytes(roundDownToMiB(maxQuota(spec))))
}

func checkQuota(spec *v1alpha1.MetaStoreClusterSpec, limit int64) error {
	q, allowed := quota(spec, limit), percent(limit, maxDataPercent)
	if limit == 0 || q <= allowed {
		return nil
	}
	return fmt.Errorf("server.quotaBackendBytes is %s, and the Memory engine keeps all data in memory; it must be at most %d%% "+
		"of resources.limits.memory (%s), which is %s", formatBytes(q), maxDataPercent, formatBytes(limit), formatBytes(allowed))
}

// memoryLimit returns the container's memory limit in bytes, or 0 if there is none.
func memoryLimit(spec *v1alpha1.MetaStoreClusterSpec) int64 {
	if spec.Resources == nil {
		return 0
	}
	return spec.Resources.Limits.Memory().Value()
}

// limitOrRequest returns the limit of the named resource, or else its request, or else fallback.
func limitOrRequest(spec *v1alpha1.MetaStoreClusterSpec, name corev1.ResourceName, fallback int64, read func(*resource.Quantity) int64) int64 {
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
