package kube

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/operator/sanitize"
)

// WarnOfInvalidValues emits a Warning event if the spec of o has a value that cannot be decoded. In
// kinds other than MetaStoreCluster, older CRDs accepted such a value only among the resources of a
// backup Job, and a backup without that request or limit is better than none.
func WarnOfInvalidValues(recorder events.EventRecorder, o client.Object) {
	if err := sanitize.InvalidValuesError(o); err != nil {
		recorder.Eventf(o, nil, corev1.EventTypeWarning, "InvalidValue", "Decode", "%v; the value is ignored", err)
	}
}
