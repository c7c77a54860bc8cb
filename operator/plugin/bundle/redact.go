package bundle

import (
	"regexp"
	"slices"
	"strings"

	"metastore.io/metastore/operator/resources"
	"metastore.io/metastore/operator/serverconfig"
)

// Objects also contain data that the operator did not write: annotations from other tools, sidecars and their
// settings, and storage driver options. Any of these can hold a password, so the bundle keeps their names and
// removes their values.

var (
	// safeAnnotationPattern matches the annotations whose values are kept in a support bundle: MetaStore's
	// own, and those that Kubernetes and Helm use for bookkeeping.
	safeAnnotationPattern = regexp.MustCompile(
		`^(metastore\.io|(pv|volume|volume\.beta|storageclass|deployment|batch|endpoints)\.kubernetes\.io|meta\.helm\.sh)/`)
	safeEnvVars = []string{"GOMEMLIMIT", "GOGC", "GOMAXPROCS", "GODEBUG", "TMPDIR"}
	// metastoreContainerNames are the names of the main containers of members, Jobs, archivers and the operator.
	metastoreContainerNames = []string{resources.MemberContainerName, resources.OperatorContainerName}
	// safeSidecarFields are the fields of sidecar containers and their statuses that are kept in a support
	// bundle. All other fields are redacted.
	safeSidecarFields = []string{"name", "image", "resources", "ports", "volumeMounts", "restartPolicy", "ready", "restartCount"}
	// storageDriverOptionFields are the fields of volumes and StorageClasses that hold opaque settings for the storage
	// driver.
	storageDriverOptionFields = []string{"volumeAttributes", "parameters", "options", "mountOptions", "gitRepo"}
)

// mountArgumentsPattern matches the part of the kubelet's mount failure message that quotes the mount options.
var mountArgumentsPattern = regexp.MustCompile(`(?s)(Mounting arguments:|\s-o\s).*`)

// redactEventMessage returns an event's message without sensitive parts. fieldPath is the event's
// involvedObject.fieldPath.
func redactEventMessage(message, fieldPath string) string {
	if _, container, ok := strings.Cut(fieldPath, "{"); ok &&
		!slices.Contains(metastoreContainerNames, strings.TrimSuffix(container, "}")) {
		// Redact the whole message of an event about a sidecar container, because it may contain the output
		// of a probe.
		return redactedPlaceholder
	}
	return mountArgumentsPattern.ReplaceAllString(message, "${1} "+redactedPlaceholder)
}

// redactValue recursively removes credentials and stored etcd keys from a value of an unstructured object.
// field is the name of the field that holds the value.
func redactValue(field string, value any) any {
	switch v := value.(type) {
	case string:
		if file, _, ok := strings.Cut(v, serverconfig.FileHeader); ok {
			v = file + serverconfig.FileHeader + redactedPlaceholder
		}
		return scrubStoreKeysByLine(v)
	case []any:
		for i := range v {
			v[i] = redactValue(field, v[i])
		}
	case map[string]any:
		delete(v, "managedFields")
		if message, ok := v["message"].(string); ok && field == "terminated" {
			v["message"] = dropPartialFirstLine(message)
		}
		for name := range v {
			if isSensitiveField(field, v, name) {
				v[name] = redactedPlaceholder
			} else {
				v[name] = redactValue(name, v[name])
			}
		}
	}
	return value
}

// isSensitiveField reports whether the value of object[name] must be redacted from a support bundle. field is
// the name of the field that holds object.
func isSensitiveField(field string, object map[string]any, name string) bool {
	objectName, _ := object["name"].(string)
	switch field {
	case "annotations":
		return !safeAnnotationPattern.MatchString(name) || strings.HasSuffix(name, "/mount-options") ||
			name == resources.AnnotationServerConfig
	// An unknown or rejected key of spec.server.config may hold a password. The copies of that map, in annotations,
	// config files and the members' arguments, are removed entirely.
	case "config":
		return !serverconfig.IsPassed(name)
	case "env":
		return name == "value" && !slices.Contains(safeEnvVars, objectName)
	case "httpHeaders":
		return name == "value"
	// Redact the command of an exec probe or hook. The operator creates none, so a user added it, and it may
	// contain credentials.
	case "exec":
		return true
	case "sidecars", "containers", "initContainers", "ephemeralContainers",
		"containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses":
		if command, _ := object["command"].([]any); name == "args" && slices.ContainsFunc(command, isConfigFileFlag) {
			return true
		}
		return !slices.Contains(metastoreContainerNames, objectName) && !slices.Contains(safeSidecarFields, name)
	}
	return slices.Contains(storageDriverOptionFields, name)
}

func isConfigFileFlag(argument any) bool {
	text, _ := argument.(string)
	return strings.HasPrefix(text, "--config-file=")
}
