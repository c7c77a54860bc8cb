// Package tuning derives a member's memory settings from its container's limits, and
// refuses settings that cannot fit. It owns the arithmetic between the spec and the
// server's flags.
//
// Derive is pure, and it sets every RocksDB setting. With a memory limit, the
// caches, the memtables and the Go heap together stay below it. The controller
// reports the result in status.effectiveTuning and passes it to operator/resources.
// Nobody else derives a size.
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
	// assumedMemoryBytes is the memory for which RocksDB is tuned if the spec has neither a
	// limit nor a request.
	assumedMemoryBytes = 1024 * mib
	// assumedCPUMillis is the same for processors.
	assumedCPUMillis = 2000

	// nativePercent is the largest share of the memory limit for RocksDB's cache and
	// memtables. The index of keys and the log's cache need the rest, in the Go heap.
	nativePercent = 60
	// reservePercent of the memory limit is left for everything else: stacks, RocksDB's
	// iterators, the allocator's overhead.
	reservePercent = 15
	// dataPercent is the largest share of the memory limit for the data of the engine Memory.
	// The garbage collector and the index need the rest.
	dataPercent = 75

	defaultQuotaBytes = 2048 * mib
	// maxHeadroomBytes is the most that a volume needs besides the data.
	maxHeadroomBytes = 2048 * mib
)

// Derive returns the settings that follow from the spec. An error names the field, its value
// and what is allowed. Settings returned with an error are the ones in the spec, and are used
// only in the status.
func Derive(spec *v1alpha1.MetaStoreClusterSpec) (v1alpha1.EffectiveTuning, error) {
	limit := memoryLimit(spec)
	out := v1alpha1.EffectiveTuning{QuotaBackendBytes: quota(spec, limit)}
	if spec.Engine == v1alpha1.EngineMemory {
		out.GoMemLimitBytes = wholeMiB(percent(limit, 100-reservePercent))
		return out, checkQuota(spec, limit)
	}
	out.RocksDB = rocksdb(spec)
	native := nativeBytes(out.RocksDB)
	if limit > 0 {
		out.GoMemLimitBytes = wholeMiB(max(percent(limit, 100-reservePercent)-native, percent(limit, 100-reservePercent-nativePercent)))
	}
	return out, checkBudget(out.RocksDB, limit)
}

// rocksdb derives every setting, and then applies those that profile Custom sets.
func rocksdb(spec *v1alpha1.MetaStoreClusterSpec) *v1alpha1.EffectiveRocksDB {
	r := auto(spec)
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

// auto gives a quarter of the memory to the block cache and an eighth to the memtables.
// That is little, since a metadata store mostly reads its index, which is in the Go
// heap.
func auto(spec *v1alpha1.MetaStoreClusterSpec) *v1alpha1.EffectiveRocksDB {
	memory := quantity(spec, corev1.ResourceMemory, assumedMemoryBytes, (*resource.Quantity).Value)
	cpuMillis := quantity(spec, corev1.ResourceCPU, assumedCPUMillis, (*resource.Quantity).MilliValue)
	const buffers = 4
	return &v1alpha1.EffectiveRocksDB{
		BlockCacheBytes:                max(wholeMiB(memory/4), 8*mib),
		WriteBufferBytes:               min(max(wholeMiB(memory/8/buffers), 4*mib), 64*mib),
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

// nativeBytes is the memory that RocksDB uses when it is full. The sum saturates, because the CRD
// has no upper limit for the block cache.
func nativeBytes(r *v1alpha1.EffectiveRocksDB) int64 {
	memtables := r.WriteBufferBytes * int64(r.MaxWriteBufferNumber)
	return min(r.BlockCacheBytes, math.MaxInt64-memtables) + memtables
}

func checkBudget(r *v1alpha1.EffectiveRocksDB, limit int64) error {
	allowed := percent(limit, nativePercent)
	if limit == 0 || nativeBytes(r) <= allowed {
		return nil
	}
	return fmt.Errorf("rocksdb.blockCacheSize (%s) + rocksdb.writeBufferSize (%s) x rocksdb.maxWriteBufferNumber (%d) is %s; "+
		"allowed is at most %d%% of resources.limits.memory (%s), which is %s",
		sized(r.BlockCacheBytes), sized(r.WriteBufferBytes), r.MaxWriteBufferNumber, sized(nativeBytes(r)),
		nativePercent, sized(limit), sized(allowed))
}

// quota is the spec's quota, lowered to what the volume has room for. Without one, it
// is the default.
func quota(spec *v1alpha1.MetaStoreClusterSpec, limit int64) int64 {
	if spec.Server != nil && spec.Server.QuotaBackendBytes != nil {
		return min(spec.Server.QuotaBackendBytes.Value(), maxQuota(spec))
	}
	return defaultQuota(spec, limit, 3)
}

// defaultQuota is the server's usual 2Gi if volume and memory are large enough. Then
// the alarm NOSPACE comes before a full disk and before the OOM killer. On a small
// volume, and always with storage.autoGrow, the quota is the volume's size divided by
// part, usually a third: the log needs room, and a defragmentation needs room for a
// second copy.
func defaultQuota(spec *v1alpha1.MetaStoreClusterSpec, limit, part int64) int64 {
	q := wholeMiB(spec.Storage.Size.Value() / part)
	if spec.Storage.AutoGrow == nil {
		q = min(q, defaultQuotaBytes)
	}
	if spec.Engine == v1alpha1.EngineMemory && limit > 0 {
		q = min(q, wholeMiB(limit/2))
	}
	return q
}

// maxQuota is the room on a volume without the log, and without the new files that are written
// before old ones are deleted. The engine Memory writes each dump beside the last one. The
// server lowers a larger quota to the same value.
func maxQuota(spec *v1alpha1.MetaStoreClusterSpec) int64 {
	v := spec.Storage.Size.Value()
	if spec.Engine == v1alpha1.EngineMemory {
		return (v - min(v/4, maxHeadroomBytes)) / 2
	}
	return v - min(3*min(v, 8*maxHeadroomBytes)/8, maxHeadroomBytes)
}

// Keep returns the quota of a cluster that may already have a larger default one, since
// earlier versions used half of the volume. Such a quota stays, so that an upgrade of
// the operator does not make a cluster full.
func Keep(spec *v1alpha1.MetaStoreClusterSpec, had, now int64) int64 {
	if spec.Server != nil && spec.Server.QuotaBackendBytes != nil || had <= now || had > defaultQuota(spec, memoryLimit(spec), 2) {
		return now
	}
	return min(had, maxQuota(spec))
}

// Lowered explains in one sentence that the volume has no room for the quota in the spec;
// empty: it has.
func Lowered(spec *v1alpha1.MetaStoreClusterSpec) string {
	if spec.Server == nil || spec.Server.QuotaBackendBytes == nil || spec.Server.QuotaBackendBytes.Value() <= maxQuota(spec) {
		return ""
	}
	return fmt.Sprintf(
		"server.quotaBackendBytes is %s, but a volume of %s has room for %s of data beside the log, so the quota is lowered to "+
			"that; raise storage.size for more",
		spec.Server.QuotaBackendBytes, &spec.Storage.Size, sized(wholeMiB(maxQuota(spec))))
}

func checkQuota(spec *v1alpha1.MetaStoreClusterSpec, limit int64) error {
	q, allowed := quota(spec, limit), percent(limit, dataPercent)
	if limit == 0 || q <= allowed {
		return nil
	}
	return fmt.Errorf("server.quotaBackendBytes is %s and engine Memory keeps the data in memory; "+
		"allowed is at most %d%% of resources.limits.memory (%s), which is %s", sized(q), dataPercent, sized(limit), sized(allowed))
}

// memoryLimit is 0 if there is none.
func memoryLimit(spec *v1alpha1.MetaStoreClusterSpec) int64 {
	if spec.Resources == nil {
		return 0
	}
	return spec.Resources.Limits.Memory().Value()
}

// quantity reads the limit of the named resource, or else its request.
func quantity(spec *v1alpha1.MetaStoreClusterSpec, name corev1.ResourceName, otherwise int64, read func(*resource.Quantity) int64) int64 {
	if spec.Resources == nil {
		return otherwise
	}
	for _, list := range []corev1.ResourceList{spec.Resources.Limits, spec.Resources.Requests} {
		if q, ok := list[name]; ok && !q.IsZero() {
			return read(&q)
		}
	}
	return otherwise
}
