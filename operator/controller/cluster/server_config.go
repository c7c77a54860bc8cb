package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/operator/resources"
	"metastore.io/metastore/operator/serverconfig"
)

// annotationRejectedServerConfig is an annotation of the members' ConfigMap. It holds the ID of the settings that a
// server has rejected, a space and the server's message. The ConfigMap is applied before the pod template, so the
// rejection is recorded before the pod that reported it is replaced.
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
func (r *Reconciler) fillServerConfigState(o *observedCluster) {
	s := &o.serverConfig
	wanted := serverconfig.FromSpec(&o.cluster.Spec)
	s.accepted = o.acceptedServerConfig(wanted)
	s.template = wanted
	s.inUse = append(o.serverConfigsOfPods(), s.accepted)
	if err := wanted.Validate(resources.PodSpecOverlay(&o.cluster.Spec)); err != nil {
		s.template = s.accepted
		o.plannerState.ServerConfigError = err.Error()
		return
	}
	id := r.newResourceBuilder(o).ServerConfigID()
	message := o.serverConfigRejection(id)
	if message == "" {
		return
	}
	o.plannerState.ServerConfigError = "the server rejects spec.server.config: " + message
	// If only a new image rejects the accepted settings, there is nothing to return to.
	if !maps.Equal(wanted, s.accepted) {
		s.template = s.accepted
		s.rejection = id + " " + message
	}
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

// serverConfigRejection returns the message with which a server has rejected the settings with this ID, or "".
func (o *observedCluster) serverConfigRejection(id string) string {
	if o.configMap != nil {
		if message, ok := strings.CutPrefix(o.configMap.Annotations[annotationRejectedServerConfig], id+" "); ok {
			return message
		}
	}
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
	}
	// The kubelet may mount a stale ConfigMap or Secret at first, which says nothing about the settings.
	if strings.Contains(log, "no such file or directory") && resources.MentionsOperatorFile(log) {
		return ""
	}
	return cmp.Or(strings.Join(strings.Fields(log), " "), fmt.Sprintf("exit code %d", exitCodeInvalidFlag))
}
