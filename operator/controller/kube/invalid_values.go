package kube

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/operator/sanitize"
)

// EmitInvalidSpecValueWarning emits a Warning event if a value in the spec of o could not be decoded and was dropped.
// It is used for all kinds except MetaStoreCluster. In those kinds, only a Job's resource requests and limits
// can be invalid, and running the Job without them is better than not running it.
func EmitInvalidSpecValueWarning(recorder events.EventRecorder, o client.Object) {
	if err := sanitize.InvalidValuesError(o); err != nil {
		recorder.Eventf(o, nil, corev1.EventTypeWarning, "InvalidValue", "Decode", "%v; the value is ignored", err)
	}
}
