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
	// safeAnnotation matches MetaStore's annotations and those that Kubernetes and Helm use for their own
	// bookkeeping.
	safeAnnotation = regexp.MustCompile(`^(metastore\.io|(pv|volume|volume\.beta|storageclass|deployment|batch|endpoints)\.kubernetes\.io|meta\.helm\.sh)/`)
	safeEnvVars    = []string{"GOMEMLIMIT", "GOGC", "GOMAXPROCS", "TMPDIR"}
	// ownContainers are the names of the main containers of members, Jobs, archivers and the operator.
	ownContainers = []string{resources.Container, resources.OperatorContainer}
	// safeSidecarFields are the fields that are kept for other containers and their statuses.
	safeSidecarFields = []string{"name", "image", "resources", "ports", "volumeMounts", "restartPolicy", "ready", "restartCount"}
	// driverOptions are the fields of volumes and StorageClasses that hold opaque settings for the storage
	// driver.
	driverOptions = []string{"volumeAttributes", "parameters", "options", "mountOptions", "gitRepo"}
)

// mountArguments matches the part of the kubelet's mount failure message that quotes the mount options.
var mountArguments = regexp.MustCompile(`(?s)(Mounting arguments:|\s-o\s).*`)

// redactEvent returns an event's message without sensitive parts. fieldPath is the event's
// involvedObject.fieldPath.
func redactEvent(message, fieldPath string) string {
	if _, container, ok := strings.Cut(fieldPath, "{"); ok && !slices.Contains(ownContainers, strings.TrimSuffix(container, "}")) {
		return removed // the message may contain the output of a sidecar's probe
	}
	return mountArguments.ReplaceAllString(message, "${1} "+removed)
}

// redact recursively removes credentials and store keys from an unstructured value. field is the name of the
// field that holds the value.
func redact(field string, value any) any {
	switch v := value.(type) {
	case string:
		return scrubLines(v)
	case []any:
		for i := range v {
			v[i] = redact(field, v[i])
		}
	case map[string]any:
		delete(v, "managedFields")
		for name := range v {
			if isSensitive(field, v, name) {
				v[name] = removed
			} else {
				v[name] = redact(name, v[name])
			}
		}
	}
	return value
}

// isSensitive reports whether object[name] must be removed. field is the name of the field that holds object.
func isSensitive(field string, object map[string]any, name string) bool {
	objectName, _ := object["name"].(string)
	switch field {
	case "annotations":
		return !safeAnnotation.MatchString(name) || strings.HasSuffix(name, "/mount-options")
	case "env":
		return name == "value" && !slices.Contains(safeEnvVars, objectName)
	case "httpHeaders":
		return name == "value"
	case "exec": // the operator creates no exec probes or hooks
		return true
	case "containers", "initContainers", "ephemeralContainers", "containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses":
		return !slices.Contains(ownContainers, objectName) && !slices.Contains(safeSidecarFields, name)
	}
	return slices.Contains(driverOptions, name)
}
