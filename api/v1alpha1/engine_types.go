package v1alpha1

import "k8s.io/apimachinery/pkg/api/resource"

// RocksDBProfile determines how RocksDB's settings are chosen.
//
// +kubebuilder:validation:Enum=Auto;Custom
type RocksDBProfile string

const (
	// RocksDBAuto derives every setting from the container's limits.
	RocksDBAuto RocksDBProfile = "Auto"
	// RocksDBCustom uses the settings in the spec and derives the rest.
	RocksDBCustom RocksDBProfile = "Custom"
)

// RocksDBCompression is the compression of RocksDB's files.
//
// +kubebuilder:validation:Enum=None;Snappy;LZ4;ZSTD
type RocksDBCompression string

const (
	CompressionNone   RocksDBCompression = "None"
	CompressionSnappy RocksDBCompression = "Snappy"
	CompressionLZ4    RocksDBCompression = "LZ4"
	CompressionZSTD   RocksDBCompression = "ZSTD"
)

// Default level-0 triggers. The validation rules on RocksDBSpec repeat these values.
const (
	DefaultLevel0CompactionTrigger = 4
	DefaultLevel0SlowdownTrigger   = 20
	DefaultLevel0StopTrigger       = 36
)

// RocksDBSpec tunes RocksDB. All fields except profile require profile Custom. Unset fields are derived as
// with profile Auto. See status.effectiveTuning for the values in use.
//
// +kubebuilder:validation:XValidation:rule="(has(self.profile) && self.profile == 'Custom') || !(has(self.blockCacheSize) || has(self.writeBufferSize) || has(self.maxWriteBufferNumber) || has(self.maxBackgroundJobs) || has(self.bloomBitsPerKey) || has(self.compression) || has(self.maxOpenFiles) || has(self.level0FileNumCompactionTrigger) || has(self.level0SlowdownWritesTrigger) || has(self.level0StopWritesTrigger) || has(self.bytesPerSync))",messageExpression="'rocksdb.profile is %s but individual settings are set; they are allowed only with profile Custom'.format([has(self.profile) ? self.profile : 'Auto'])"
// +kubebuilder:validation:XValidation:rule="(has(self.level0SlowdownWritesTrigger) ? self.level0SlowdownWritesTrigger : 20) > (has(self.level0FileNumCompactionTrigger) ? self.level0FileNumCompactionTrigger : 4)",messageExpression="'rocksdb.level0SlowdownWritesTrigger is %s; must be greater than level0FileNumCompactionTrigger, which is %s'.format([has(self.level0SlowdownWritesTrigger) ? self.level0SlowdownWritesTrigger : 20, has(self.level0FileNumCompactionTrigger) ? self.level0FileNumCompactionTrigger : 4])"
// +kubebuilder:validation:XValidation:rule="(has(self.level0StopWritesTrigger) ? self.level0StopWritesTrigger : 36) > (has(self.level0SlowdownWritesTrigger) ? self.level0SlowdownWritesTrigger : 20)",messageExpression="'rocksdb.level0StopWritesTrigger is %s; must be greater than level0SlowdownWritesTrigger, which is %s'.format([has(self.level0StopWritesTrigger) ? self.level0StopWritesTrigger : 36, has(self.level0SlowdownWritesTrigger) ? self.level0SlowdownWritesTrigger : 20])"
type RocksDBSpec struct {
	// Profile Auto (default) derives every setting from the container's limits. Custom uses the settings
	// given here and derives the rest.
	//
	// +optional
	Profile RocksDBProfile `json:"profile,omitempty"`

	// BlockCacheSize is the memory for uncompressed blocks, indexes and filters. Defaults to 25% of the
	// container's memory.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="quantity(string(self)).compareTo(quantity('1Mi')) >= 0",messageExpression="'rocksdb.blockCacheSize is %s; must be at least 1Mi'.format([self])"
	BlockCacheSize *resource.Quantity `json:"blockCacheSize,omitempty"`

	// WriteBufferSize is the size of one memtable. Defaults to 1/32 of the container's memory, between 4Mi
	// and 64Mi.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="quantity(string(self)).compareTo(quantity('1Mi')) >= 0 && quantity(string(self)).compareTo(quantity('4Gi')) <= 0",messageExpression="'rocksdb.writeBufferSize is %s; must be between 1Mi and 4Gi'.format([self])"
	WriteBufferSize *resource.Quantity `json:"writeBufferSize,omitempty"`

	// MaxWriteBufferNumber is the maximum number of memtables, including the active one. Defaults to 4.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 2 && self <= 16",messageExpression="'rocksdb.maxWriteBufferNumber is %s; must be between 2 and 16'.format([self])"
	MaxWriteBufferNumber *int32 `json:"maxWriteBufferNumber,omitempty"`

	// MaxBackgroundJobs is the maximum number of concurrent flushes and compactions. Defaults to one per CPU,
	// between 2 and 8.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 2 && self <= 64",messageExpression="'rocksdb.maxBackgroundJobs is %s; must be between 2 and 64'.format([self])"
	MaxBackgroundJobs *int32 `json:"maxBackgroundJobs,omitempty"`

	// BloomBitsPerKey is the size of the Bloom filters in bits per key; 0 disables them. Defaults to 10.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 0 && self <= 32",messageExpression="'rocksdb.bloomBitsPerKey is %s; must be between 0 and 32'.format([self])"
	BloomBitsPerKey *int32 `json:"bloomBitsPerKey,omitempty"`

	// Compression of RocksDB's files. Defaults to LZ4.
	//
	// +optional
	Compression RocksDBCompression `json:"compression,omitempty"`

	// MaxOpenFiles is the maximum number of files that RocksDB keeps open; -1 is unlimited. Defaults to 1024.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self == -1 || (self >= 64 && self <= 1000000)",messageExpression="'rocksdb.maxOpenFiles is %s; must be -1 or between 64 and 1000000'.format([self])"
	MaxOpenFiles *int32 `json:"maxOpenFiles,omitempty"`

	// Level0FileNumCompactionTrigger is the number of level-0 files that triggers a compaction. Defaults to
	// 4.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 1000",messageExpression="'rocksdb.level0FileNumCompactionTrigger is %s; must be between 1 and 1000'.format([self])"
	Level0FileNumCompactionTrigger *int32 `json:"level0FileNumCompactionTrigger,omitempty"`

	// Level0SlowdownWritesTrigger is the number of level-0 files at which writes are throttled. Defaults to
	// 20.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 2 && self <= 1000",messageExpression="'rocksdb.level0SlowdownWritesTrigger is %s; must be between 2 and 1000'.format([self])"
	Level0SlowdownWritesTrigger *int32 `json:"level0SlowdownWritesTrigger,omitempty"`

	// Level0StopWritesTrigger is the number of level-0 files at which writes stop. Defaults to 36.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 3 && self <= 1000",messageExpression="'rocksdb.level0StopWritesTrigger is %s; must be between 3 and 1000'.format([self])"
	Level0StopWritesTrigger *int32 `json:"level0StopWritesTrigger,omitempty"`

	// BytesPerSync is the number of bytes written to a file before writeback is started; 0 leaves writeback
	// to the kernel. Defaults to 1Mi.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="quantity(string(self)).compareTo(quantity('0')) >= 0 && quantity(string(self)).compareTo(quantity('1Gi')) <= 0",messageExpression="'rocksdb.bytesPerSync is %s; must be between 0 and 1Gi'.format([self])"
	BytesPerSync *resource.Quantity `json:"bytesPerSync,omitempty"`
}
