package resources

import (
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
)

// RestoredClusterToken returns the initial-cluster-token for the data that restore r writes to cluster c. It
// differs from the token of any earlier data and of any other restore.
func RestoredClusterToken(c *v1alpha1.MetaStoreCluster, r *v1alpha1.MetaStoreRestore) string {
	return string(c.UID) + "-" + string(r.UID)
}

// ClusterTokenInConfigMap reads the cluster token from the members' ConfigMap.
func ClusterTokenInConfigMap(configMap *corev1.ConfigMap) string {
	for _, text := range configMap.Data {
		var file struct {
			Token string `json:"initial-cluster-token"`
		}
		if yaml.Unmarshal([]byte(text), &file) == nil {
			return file.Token // the ConfigMap has a file per member, and this setting is the same in all of them
		}
	}
	return ""
}
