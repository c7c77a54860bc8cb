package resources

import (
	"encoding/json"
	"strings"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/serverconfig"
)

const (
	// AnnotationServerConfig holds settings from spec.server.config as a JSON object. On a pod, they are those that
	// its server starts with. On the members' ConfigMap, they are the latest with which a member has served. It is
	// absent if there are no settings.
	AnnotationServerConfig = "metastore.io/server-config"
	// AnnotationServerConfigID is a pod annotation with the result of Builder.ServerConfigID.
	AnnotationServerConfigID = "metastore.io/server-config-id"
)

// WithServerConfig returns a builder whose pods have these settings instead of those in spec.server.config. Its
// ConfigMap also has files for the others, so that a restarted container keeps the settings of its pod.
func (b Builder) WithServerConfig(settings serverconfig.Settings, others ...serverconfig.Settings) Builder {
	b.serverConfig = settings
	b.otherServerConfigs = others
	return b
}

// ServerConfigID identifies the settings and what else determines whether a server accepts them: its image, and the
// environment and volumes from the pod template.
func (b Builder) ServerConfigID() string {
	inputs := describeServerInputs(PodSpecOverlay(&b.cluster.Spec))
	return b.serverConfig.Hash(append(inputs, b.memberImage)...)
}

// MentionsOperatorFile reports whether a server's message names a file from the operator's ConfigMap or TLS Secret.
func MentionsOperatorFile(message string) bool {
	return strings.Contains(message, configMountPath+"/") || strings.Contains(message, tlsMountPath+"/")
}

// ServerConfigFromAnnotations returns the settings in AnnotationServerConfig, or nil if it is absent or malformed.
func ServerConfigFromAnnotations(annotations map[string]string) serverconfig.Settings {
	var s serverconfig.Settings
	if json.Unmarshal([]byte(annotations[AnnotationServerConfig]), &s) != nil {
		return nil
	}
	return s
}

// configFileNameWith is like ConfigFileName, for a pod that may have settings from spec.server.config.
func configFileNameWith(pod string, modes v1alpha1.TLSModes, s serverconfig.Settings) string {
	name := ConfigFileName(pod, modes)
	if len(s) == 0 {
		return name
	}
	return strings.TrimSuffix(name, ".yaml") + "." + s.Hash() + ".yaml"
}
