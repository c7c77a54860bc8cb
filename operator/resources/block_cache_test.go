package resources

import (
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"

	"metastore.io/metastore/api/v1alpha1"
)

func TestDerivedBlockCacheIsAdaptiveWithoutARestart(t *testing.T) {
	explicit := &v1alpha1.RocksDBSpec{Profile: v1alpha1.RocksDBCustom, BlockCacheSize: new(resource.MustParse("1Gi"))}
	hashes := map[string]bool{}
	for _, c := range []struct {
		name, tag, running string
		rocksDB            *v1alpha1.RocksDBSpec
		want               bool
	}{
		{name: "a new cluster", tag: "0.4.0", want: true},
		{name: "an explicit size", tag: "0.4.0", rocksDB: explicit},
		{name: "an upgrade from 0.1", tag: "0.4.0", running: "0.1.0"},
		{name: "a rollback to 0.1", tag: "0.1.0", running: "0.4.0"},
		{name: "an unknown version", tag: "stable"},
	} {
		cluster := &v1alpha1.MetaStoreCluster{}
		cluster.Spec.RocksDB = c.rocksDB
		cluster.Status.Version = c.running
		b := NewBuilder(cluster, "server:"+c.tag, v1alpha1.EffectiveTuning{RocksDB: &v1alpha1.EffectiveRocksDB{}})
		if got := b.buildMemberSettings(MemberConfig{}).AdaptiveBlockCache; got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
		hashes[b.configHash()] = true
	}
	if len(hashes) != 1 {
		t.Errorf("the setting changes the config hash: %v", hashes)
	}
}
