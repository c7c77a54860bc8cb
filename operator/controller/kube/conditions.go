package kube

import (
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TrueCondition returns a condition with the status True. SetCondition fills in the remaining fields.
func TrueCondition(reason, message string) metav1.Condition {
	return metav1.Condition{Status: metav1.ConditionTrue, Reason: reason, Message: message}
}

// FalseCondition returns a condition with the status False.
func FalseCondition(reason, message string) metav1.Condition {
	return metav1.Condition{Status: metav1.ConditionFalse, Reason: reason, Message: message}
}

// UnknownCondition returns a condition with the status Unknown.
func UnknownCondition(reason, message string) metav1.Condition {
	return metav1.Condition{Status: metav1.ConditionUnknown, Reason: reason, Message: message}
}

// SetCondition adds or updates a condition in conditions, and sets its observedGeneration to the generation
// of owner. now becomes the transition time if the condition's status changes.
func SetCondition(conditions *[]metav1.Condition, owner client.Object, now time.Time, conditionType string, c metav1.Condition) {
	c.Type = conditionType
	c.ObservedGeneration = owner.GetGeneration()
	c.LastTransitionTime = metav1.NewTime(now.Truncate(time.Second))
	meta.SetStatusCondition(conditions, c)
}

// HasNewReason reports whether a condition has appeared or has changed its reason. A nil condition is absent.
func HasNewReason(previous, current *metav1.Condition) bool {
	if current == nil {
		return false
	}
	return previous == nil || previous.Reason != current.Reason
}
