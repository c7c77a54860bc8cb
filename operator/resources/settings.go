package resources

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/version"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	configMountPath     = "/etc/metastore/members"
	dataVolumeMountPath = "/var/lib/metastore"
	// dataDir is the member's data directory. It is a subdirectory of the mount point, because a file system
	// may put its own files (lost+found) in the mount point, and the server may not be allowed to change its
	// permissions.
	dataDir = dataVolumeMountPath + "/data"
)

// MemberConfig is the part of a member's startup configuration that depends on the cluster's membership; see
// plan.MemberConfig.
type MemberConfig struct {
	Ordinal int
	// BootstrapsNewCluster is true if the member bootstraps a new cluster instead of joining the existing one.
	BootstrapsNewCluster bool
	// PeerOrdinals are the pod ordinals of the members in --initial-cluster, including this member.
	PeerOrdinals []int
	// TLSPeerOrdinals are the PeerOrdinals whose peer URL uses TLS.
	TLSPeerOrdinals []int
	// ForceNewClusterID, if set, makes the member force a new cluster the first time that it starts with this
	// value.
	ForceNewClusterID string
}

// memberSettings is a member's config file. The keys are the server's flags.
type memberSettings struct {
	Name                     string `json:"name"`
	ListenClientURLs         string `json:"listen-client-urls"`
	AdvertiseClientURLs      string `json:"advertise-client-urls"`
	ListenPeerURLs           string `json:"listen-peer-urls"`
	InitialAdvertisePeerURLs string `json:"initial-advertise-peer-urls"`
	InitialCluster           string `json:"initial-cluster"`
	InitialClusterState      string `json:"initial-cluster-state"`
	InitialClusterToken      string `json:"initial-cluster-token,omitempty"`
	ForceNewClusterOnce      string `json:"force-new-cluster-once,omitempty"`
	// AdaptiveBlockCache is not worth a restart, so it is not one of the sharedSettings.
	AdaptiveBlockCache bool `json:"adaptive-block-cache,omitempty"`
	sharedSettings
	tlsSettings
}

// sharedSettings are the server settings that are the same for all members: everything except the per-member
// and TLS settings. They are hashed into AnnotationConfigHash, so changing one restarts the members. A quota
// that is derived from the volume size is left out of the hash.
//
// A new field must be omitted unless the spec sets it. Otherwise an operator upgrade would change the hash,
// and restart every member of every cluster.
type sharedSettings struct {
	DataDir                 string `json:"data-dir"`
	StorageEngine           string `json:"storage-engine"`
	QuotaBackendBytes       int64  `json:"quota-backend-bytes"`
	AutoCompactionMode      string `json:"auto-compaction-mode,omitempty"`
	AutoCompactionRetention string `json:"auto-compaction-retention,omitempty"`
	SnapshotCount           *int64 `json:"snapshot-count,omitempty"`
	HeartbeatIntervalMillis *int32 `json:"heartbeat-interval,omitempty"`
	ElectionTimeoutMillis   *int32 `json:"election-timeout,omitempty"`
	KeyspaceDomain          string `json:"keyspace-domain,omitempty"`
	*rocksdbSettings
}

type rocksdbSettings struct {
	BlockCacheBytes                int64  `json:"rocksdb-block-cache-bytes"`
	WriteBufferBytes               int64  `json:"rocksdb-write-buffer-bytes"`
	MaxWriteBufferNumber           int32  `json:"rocksdb-max-write-buffer-number"`
	MaxBackgroundJobs              int32  `json:"rocksdb-max-background-jobs"`
	BloomBitsPerKey                int32  `json:"rocksdb-bloom-bits-per-key"`
	Compression                    string `json:"rocksdb-compression"`
	MaxOpenFiles                   int32  `json:"rocksdb-max-open-files"`
	Level0FileNumCompactionTrigger int32  `json:"rocksdb-level0-file-num-compaction-trigger"`
	Level0SlowdownWritesTrigger    int32  `json:"rocksdb-level0-slowdown-writes-trigger"`
	Level0StopWritesTrigger        int32  `json:"rocksdb-level0-stop-writes-trigger"`
	BytesPerSync                   int64  `json:"rocksdb-bytes-per-sync"`
}

// ConfigMap builds the ConfigMap that members read at startup. It has one configuration file per pod, so that
// a membership change does not change the pod template.
//
// While TLS is being enabled or disabled, each pod has an additional file for each set of TLS modes in inUse.
// A restarted container therefore keeps the TLS modes that its pod was created with. The same holds for
// spec.server.config; see WithServerConfig.
func (b Builder) ConfigMap(members []MemberConfig, inUse ...v1alpha1.TLSModes) *corev1.ConfigMap {
	data := make(map[string]string, len(members))
	for _, modes := range append(inUse, b.tlsModes) {
		builder := b.WithTLSModes(modes)
		for _, m := range members {
			pod := PodName(b.cluster.Name, m.Ordinal)
			own := renderSettingsYAML(builder.buildMemberSettings(m))
			for _, s := range append(slices.Clip(b.otherServerConfigs), b.serverConfig) {
				data[configFileNameWith(pod, modes, s)] = own + s.YAML()
			}
		}
	}
	return &corev1.ConfigMap{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "ConfigMap"},
		ObjectMeta: b.objectMeta(ConfigMapName(b.cluster.Name)),
		Data:       data,
	}
}

func (b Builder) buildMemberSettings(m MemberConfig) memberSettings {
	peers := make([]string, 0, len(m.PeerOrdinals))
	for _, p := range m.PeerOrdinals {
		peers = append(peers, PodName(b.cluster.Name, p)+"="+PeerURL(b.cluster, p, slices.Contains(m.TLSPeerOrdinals, p)))
	}
	state := "existing"
	if m.BootstrapsNewCluster {
		state = "new"
	}
	return memberSettings{
		Name:                     PodName(b.cluster.Name, m.Ordinal),
		ListenClientURLs:         urlsForTLSMode(b.tlsModes.Client, func(tls bool) string { return formatURL("0.0.0.0", ClientPort, tls) }),
		AdvertiseClientURLs:      urlsForTLSMode(b.tlsModes.Client, func(tls bool) string { return ClientURL(b.cluster, m.Ordinal, tls) }),
		ListenPeerURLs:           urlsForTLSMode(b.tlsModes.Peer, func(tls bool) string { return formatURL("0.0.0.0", PeerPort, tls) }),
		InitialAdvertisePeerURLs: PeerURL(b.cluster, m.Ordinal, slices.Contains(m.TLSPeerOrdinals, m.Ordinal)),
		InitialCluster:           strings.Join(peers, ","),
		InitialClusterState:      state,
		InitialClusterToken:      b.clusterToken,
		ForceNewClusterOnce:      m.ForceNewClusterID,
		AdaptiveBlockCache:       b.hasDerivedBlockCache() && b.membersIgnoreUnknownSettings(),
		sharedSettings:           b.buildSharedSettings(),
		tlsSettings:              b.buildTLSSettings(),
	}
}

func (b Builder) hasDerivedBlockCache() bool {
	r := b.cluster.Spec.RocksDB
	isExplicit := r != nil && r.Profile == v1alpha1.RocksDBCustom && r.BlockCacheSize != nil
	return b.tuning.RocksDB != nil && !isExplicit
}

// membersIgnoreUnknownSettings reports whether it is certain that no member runs or will run 0.1.
func (b Builder) membersIgnoreUnknownSettings() bool {
	tag := ImageTag(b.memberImage)
	_, err := version.ParseSemantic(tag)
	return err == nil && !VersionPredatesKeyspaces(tag) && !VersionPredatesKeyspaces(b.cluster.Status.Version)
}

func (b Builder) buildSharedSettings() sharedSettings {
	s := sharedSettings{
		DataDir:           dataDir,
		StorageEngine:     strings.ToLower(string(b.cluster.Spec.Engine)),
		QuotaBackendBytes: b.tuning.QuotaBackendBytes,
		KeyspaceDomain:    strings.Join(b.keyspaceDomains, ","),
	}
	if server := b.cluster.Spec.Server; server != nil {
		s.SnapshotCount = server.SnapshotCount
		s.HeartbeatIntervalMillis = server.HeartbeatIntervalMillis
		s.ElectionTimeoutMillis = server.ElectionTimeoutMillis
		if ac := server.AutoCompaction; ac != nil {
			s.AutoCompactionMode = strings.ToLower(string(ac.Mode))
			s.AutoCompactionRetention = ac.Retention
		}
	}
	if r := b.tuning.RocksDB; r != nil {
		s.rocksdbSettings = newRocksDBSettings(r)
	}
	return s
}

func newRocksDBSettings(r *v1alpha1.EffectiveRocksDB) *rocksdbSettings {
	return &rocksdbSettings{
		BlockCacheBytes: r.BlockCacheBytes, WriteBufferBytes: r.WriteBufferBytes,
		MaxWriteBufferNumber: r.MaxWriteBufferNumber, MaxBackgroundJobs: r.MaxBackgroundJobs,
		BloomBitsPerKey: r.BloomBitsPerKey, Compression: strings.ToLower(string(r.Compression)), MaxOpenFiles: r.MaxOpenFiles,
		Level0FileNumCompactionTrigger: r.Level0FileNumCompactionTrigger,
		Level0SlowdownWritesTrigger:    r.Level0SlowdownWritesTrigger,
		Level0StopWritesTrigger:        r.Level0StopWritesTrigger,
		BytesPerSync:                   r.BytesPerSync,
	}
}

// QuotaIsExplicit reports whether the spec sets the quota. Otherwise the quota is derived from the volume
// size, which can grow without a restart, and members use the new quota after their next restart.
func QuotaIsExplicit(spec *v1alpha1.MetaStoreClusterSpec) bool {
	return spec.Server != nil && spec.Server.QuotaBackendBytes != nil
}

// configHash returns a hash that changes with every setting that requires a restart, and never with the
// membership.
func (b Builder) configHash() string {
	shared := b.buildSharedSettings()
	shared.QuotaBackendBytes = 0
	if QuotaIsExplicit(&b.cluster.Spec) { // hash only an explicit quota, so that expanding a volume does not restart the members
		shared.QuotaBackendBytes = b.cluster.Spec.Server.QuotaBackendBytes.Value()
	}
	sum := sha256.Sum256([]byte(renderSettingsYAML(struct {
		sharedSettings
		tlsSettings
	}{shared, b.buildTLSSettings()})))
	return hex.EncodeToString(sum[:8])
}

// renderSettingsYAML encodes settings as YAML with sorted keys. This cannot fail, because settings contain
// only scalar values.
func renderSettingsYAML(settings any) string {
	out, err := yaml.Marshal(settings)
	if err != nil {
		panic("render settings: " + err.Error())
	}
	return string(out)
}
