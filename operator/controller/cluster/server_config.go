package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
	"metastore.io/metastore/operator/serverconfig"
)

// annotationRejectedServerConfig is an annotation of the members' ConfigMap. It holds the ID of the settings that a
// server has rejected, the versions of the mounted objects, a space and the server's message. The ConfigMap is applied
// before the pod template, so the rejection is recorded before the pod that reported it is replaced.
const annotationRejectedServerConfig = "metastore.io/rejected-server-config"

// exitCodeInvalidFlag is the exit code of a server that rejects a flag or its config file.
const exitCodeInvalidFlag = 2

// serverConfigState tracks the rollout of spec.server.config. Only a server can validate the settings, so the first
// member of the rolling restart tries them. If it rejects them, the pod template returns to the accepted settings:
// the member recovers, and no recreated pod gets the rejected ones.
type serverConfigState struct {
	// template holds the settings for the pod template.
	template serverconfig.Settings
	// accepted holds the latest settings with which a member has served.
	accepted serverconfig.Settings
	// inUse holds all other settings that need config files.
	inUse []serverconfig.Settings
	// rejection is the value of annotationRejectedServerConfig, or empty.
	rejection string
}

// recordOn annotates the members' ConfigMap with what later reconciles cannot observe.
func (s *serverConfigState) recordOn(configMap *metav1.ObjectMeta) {
	if len(s.accepted) > 0 {
		metav1.SetMetaDataAnnotation(configMap, resources.AnnotationServerConfig, s.accepted.JSON())
	}
	if s.rejection != "" {
		metav1.SetMetaDataAnnotation(configMap, annotationRejectedServerConfig, s.rejection)
	}
}

// fillServerConfigState chooses the settings for the pod template, and tells the planner if those in the spec are
// rejected.
func (r *Reconciler) fillServerConfigState(ctx context.Context, o *observedCluster) error {
	s := &o.serverConfig
	wanted := serverconfig.FromSpec(&o.cluster.Spec)
	s.accepted = o.acceptedServerConfig(wanted)
	s.template = wanted
	s.inUse = append(o.serverConfigsOfPods(), s.accepted)
	if err := wanted.Validate(resources.PodSpecOverlay(&o.cluster.Spec)); err != nil {
		s.template = s.accepted
		o.plannerState.ServerConfigError = err.Error()
		return nil
	}
	id := r.newResourceBuilder(o).ServerConfigID()
	message := o.rejectionByPod(id)
	recorded := o.recordedRejection()
	if message == "" && !strings.HasPrefix(recorded, id) {
		return nil
	}
	// A corrected file deserves another try. Its version is not part of the pod template, which would restart members.
	versions, err := r.mountedObjectVersions(ctx, o.cluster)
	if err != nil {
		return err
	}
	if earlier, ok := strings.CutPrefix(recorded, id+versions+" "); ok {
		message = earlier
	}
	if message == "" {
		return nil
	}
	o.plannerState.ServerConfigError = "the server rejects spec.server.config: " + message
	// If only a new image rejects the accepted settings, there is nothing to return to.
	if !maps.Equal(wanted, s.accepted) {
		s.template = s.accepted
		s.rejection = id + versions + " " + message
	}
	return nil
}

// mountedObjectVersions returns the resource versions of the Secrets and ConfigMaps in spec.podTemplate, each after
// a slash.
func (r *Reconciler) mountedObjectVersions(ctx context.Context, c *v1alpha1.MetaStoreCluster) (string, error) {
	var versions strings.Builder
	for _, v := range resources.PodSpecOverlay(&c.Spec).Volumes {
		object := &metav1.PartialObjectMetadata{TypeMeta: metav1.TypeMeta{APIVersion: "v1"}}
		key := client.ObjectKey{Namespace: c.Namespace}
		switch {
		case v.Secret != nil:
			object.Kind = "Secret"
			key.Name = v.Secret.SecretName
		case v.ConfigMap != nil:
			object.Kind = "ConfigMap"
			key.Name = v.ConfigMap.Name
		default:
			continue
		}
		if err := r.APIReader.Get(ctx, key, object); client.IgnoreNotFound(err) != nil {
			return "", fmt.Errorf("get %s %s: %w", object.Kind, key.Name, err)
		}
		versions.WriteString("/" + object.ResourceVersion)
	}
	return versions.String(), nil
}

// acceptedServerConfig returns wanted if a member serves with these settings, and otherwise the last accepted ones.
func (o *observedCluster) acceptedServerConfig(wanted serverconfig.Settings) serverconfig.Settings {
	var accepted serverconfig.Settings
	if o.configMap != nil {
		accepted = resources.ServerConfigFromAnnotations(o.configMap.Annotations)
	}
	for _, m := range o.plannerState.Members {
		if !m.Responsive || !o.plannerState.PodsByOrdinal[m.Ordinal].Ready {
			continue
		}
		running := resources.ServerConfigFromAnnotations(o.podsByOrdinal[m.Ordinal].Annotations)
		if maps.Equal(running, wanted) {
			return wanted
		}
		if o.configMap == nil {
			accepted = running
		}
	}
	return accepted
}

// serverConfigsOfPods returns the settings of all member pods and of the live pod template.
func (o *observedCluster) serverConfigsOfPods() (all []serverconfig.Settings) {
	for _, p := range o.podsByOrdinal {
		all = append(all, resources.ServerConfigFromAnnotations(p.Annotations))
	}
	if o.statefulSet != nil {
		all = append(all, resources.ServerConfigFromAnnotations(o.statefulSet.Spec.Template.Annotations))
	}
	return all
}

func (o *observedCluster) recordedRejection() string {
	if o.configMap == nil {
		return ""
	}
	return o.configMap.Annotations[annotationRejectedServerConfig]
}

// rejectionByPod returns the message with which a pod's server has rejected the settings with this ID, or "".
func (o *observedCluster) rejectionByPod(id string) string {
	for _, ordinal := range sortedOrdinals(o.podsByOrdinal) {
		if p := o.podsByOrdinal[ordinal]; p.Annotations[resources.AnnotationServerConfigID] == id {
			if message := invalidFlagMessage(p); message != "" {
				return message
			}
		}
	}
	return ""
}

// invalidFlagMessage returns the last message of a server that has exited because of a setting, or "".
func invalidFlagMessage(p *corev1.Pod) string {
	s := serverContainerStatus(p)
	if s == nil || s.State.Running != nil || containerExitCode(s) != exitCodeInvalidFlag {
		return ""
	}
	log := "\n" + cmp.Or(s.State.Terminated, s.LastTerminationState.Terminated).Message
	const prefix = "\nmetastore: "
	if i := strings.LastIndex(log, prefix); i >= 0 {
		log = log[i+len(prefix):]
	} else if strings.Contains(log, "\ngoroutine ") {
		return "" // Go exits with the same code after a panic, for example because of an invalid GODEBUG
	}
	// The kubelet may mount a stale ConfigMap or Secret at first, which says nothing about the settings.
	if strings.Contains(log, "no such file or directory") && resources.MentionsOperatorFile(log) {
		return ""
	}
	return cmp.Or(strings.Join(strings.Fields(log), " "), fmt.Sprintf("exit code %d", exitCodeInvalidFlag))
}
