package bundle

import (
	"regexp"
	"slices"
	"strings"

	"metastore.io/metastore/operator/resources"
)

// Objects also contain data that the operator did not write: annotations from other tools, sidecars and their
// settings, and storage driver options. Any of these can hold a password, so the bundle keeps their names and
// removes their values.

var (
	// safeAnnotationPattern matches MetaStore's annotations and those that Kubernetes and Helm use for their own
	// bookkeeping.
	safeAnnotationPattern = regexp.MustCompile(`^(metastore\.io|(pv|volume|volume\.beta|storageclass|deployment|batch|endpoints)\.kubernetes\.io|meta\.helm\.sh)/`)
	safeEnvVars           = []string{"GOMEMLIMIT", "GOGC", "GOMAXPROCS", "TMPDIR"}
	// metastoreContainerNames are the names of the main containers of members, Jobs, archivers and the operator.
	metastoreContainerNames = []string{resources.MemberContainerName, resources.OperatorContainerName}
	// safeSidecarFields are the fields that are kept for other containers and their statuses.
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
	if _, container, ok := strings.Cut(fieldPath, "{"); ok && !slices.Contains(metastoreContainerNames, strings.TrimSuffix(container, "}")) {
		return redactedPlaceholder // the message may contain the output of a sidecar's probe
	}
	return mountArgumentsPattern.ReplaceAllString(message, "${1} "+redactedPlaceholder)
}

// redactValue recursively removes credentials and store keys from an unstructured value. field is the name of the
// field that holds the value.
func redactValue(field string, value any) any {
	switch v := value.(type) {
	case string:
		return scrubStoreKeysByLine(v)
	case []any:
		for i := range v {
			v[i] = redactValue(field, v[i])
		}
	case map[string]any:
		delete(v, "managedFields")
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

// isSensitiveField reports whether object[name] must be removed. field is the name of the field that holds object.
func isSensitiveField(field string, object map[string]any, name string) bool {
	objectName, _ := object["name"].(string)
	switch field {
	case "annotations":
		return !safeAnnotationPattern.MatchString(name) || strings.HasSuffix(name, "/mount-options")
	case "env":
		return name == "value" && !slices.Contains(safeEnvVars, objectName)
	case "httpHeaders":
		return name == "value"
	case "exec": // the operator creates no exec probes or hooks
		return true
	case "containers", "initContainers", "ephemeralContainers", "containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses":
		return !slices.Contains(metastoreContainerNames, objectName) && !slices.Contains(safeSidecarFields, name)
	}
	return slices.Contains(storageDriverOptionFields, name)
}
