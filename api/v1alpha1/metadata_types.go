package v1alpha1

// InheritedMetadata holds labels and annotations for the objects that the operator creates.
type InheritedMetadata struct {
	// Labels to add. Keys that the operator or Kubernetes' controllers set are refused.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=32
	// +kubebuilder:validation:XValidation:rule="!self.exists(k, !k.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))",messageExpression="'inheritedMetadata.labels has %s; a key must be a name of at most 63 letters, digits, dots, dashes and underscores, with an optional prefix such as example.org/'.format([self.filter(k, !k.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))[0]])"
	// +kubebuilder:validation:XValidation:rule="!self.exists(k, k.matches('^(app[.]kubernetes[.]io/(name|instance|component|managed-by|part-of)|(metastore[.]io|(apps|batch|endpointslice|service|statefulset)[.]kubernetes[.]io)/.*|kubernetes[.]io/service-name|velero[.]io/restore-name|controller-revision-hash|controller-uid|job-name|pod-template-hash)$'))",messageExpression="'inheritedMetadata.labels has %s; the operator or Kubernetes owns that key'.format([self.filter(k, k.matches('^(app[.]kubernetes[.]io/(name|instance|component|managed-by|part-of)|(metastore[.]io|(apps|batch|endpointslice|service|statefulset)[.]kubernetes[.]io)/.*|kubernetes[.]io/service-name|velero[.]io/restore-name|controller-revision-hash|controller-uid|job-name|pod-template-hash)$'))[0]])"
	Labels map[string]LabelValue `json:"labels,omitempty"`

	// Annotations to add. Keys that the operator or Kubernetes' controllers set are refused.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=32
	// +kubebuilder:validation:XValidation:rule="!self.exists(k, !k.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))",messageExpression="'inheritedMetadata.annotations has %s; a key must be a name of at most 63 letters, digits, dots, dashes and underscores, with an optional prefix such as example.org/'.format([self.filter(k, !k.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))[0]])"
	// +kubebuilder:validation:XValidation:rule="!self.exists(k, k.matches('^((metastore[.]io|(pv|volume|volume[.]beta)[.]kubernetes[.]io)/.*|argocd[.]argoproj[.]io/(sync|compare)-options)$'))",messageExpression="'inheritedMetadata.annotations has %s; the operator or Kubernetes owns that key'.format([self.filter(k, k.matches('^((metastore[.]io|(pv|volume|volume[.]beta)[.]kubernetes[.]io)/.*|argocd[.]argoproj[.]io/(sync|compare)-options)$'))[0]])"
	Annotations map[string]AnnotationValue `json:"annotations,omitempty"`
}

// LabelValue is the value of a label.
//
// +kubebuilder:validation:MaxLength=63
// +kubebuilder:validation:Pattern=`^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$`
type LabelValue string

// AnnotationValue is the value of an annotation.
//
// +kubebuilder:validation:MaxLength=4096
type AnnotationValue string
