package serverconfig

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// minTokenLifetime is how long the operator and its Jobs need a token to be valid.
const minTokenLifetime = time.Minute

// checkFiles returns a phrase that explains why the server could not use the files that a setting names, or "". In
// particular, it keeps an audit log off the data volume, which it could fill.
func checkFiles(name, value string, pod v1alpha1.PodSpecOverlay) string {
	var files []string
	switch name {
	case "client-crl-file", "peer-crl-file":
		files = []string{value}
	case "auth-token":
		options := tokenOptions(value)
		files = []string{options["pub-key"], options["priv-key"]}
	case "audit-log":
		isStream := value == "" || value == "stdout" || value == "stderr"
		if volume, _ := volumeOf(value, pod); !isStream && volume.EmptyDir == nil && volume.CSI == nil {
			return fmt.Sprintf("is %s; it must be stdout, stderr, or a file on an emptyDir in spec.podTemplate.spec.volumeMounts", value)
		}
	}
	for _, file := range files {
		if _, mounted := volumeOf(file, pod); file != "" && !mounted {
			return fmt.Sprintf("names %s; it must be below a mountPath in spec.podTemplate.spec.volumeMounts", file)
		}
	}
	return ""
}

// volumeOf returns the user's volume that holds a file of the server's container.
func volumeOf(file string, pod v1alpha1.PodSpecOverlay) (volume v1alpha1.Volume, ok bool) {
	longest := 0
	for _, m := range pod.VolumeMounts {
		dir := path.Clean(m.MountPath) + "/"
		i := slices.IndexFunc(pod.Volumes, func(v v1alpha1.Volume) bool { return v.Name == m.Name })
		if i >= 0 && len(dir) > longest && strings.HasPrefix(path.Clean(file)+"/", dir) {
			volume = pod.Volumes[i]
			longest = len(dir)
		}
	}
	return volume, longest > 0
}

// checkAuthToken requires that members can issue tokens, which the operator needs to log in.
func checkAuthToken(value string, _ Settings) string {
	if kind, _, _ := strings.Cut(value, ","); kind != "jwt" {
		return ""
	}
	options := tokenOptions(value)
	if options["priv-key"] == "" {
		return "has no priv-key; without it, the operator and its Jobs cannot log in"
	}
	if ttl, err := time.ParseDuration(options["ttl"]); err == nil && ttl < minTokenLifetime {
		return fmt.Sprintf("has ttl=%s; the operator and its Jobs need at least %s", options["ttl"], minTokenLifetime)
	}
	return ""
}

// tokenOptions parses a value such as jwt,priv-key=FILE,ttl=5m.
func tokenOptions(value string) map[string]string {
	options := map[string]string{}
	for option := range strings.SplitSeq(value, ",") {
		name, text, _ := strings.Cut(option, "=")
		options[name] = text
	}
	return options
}
