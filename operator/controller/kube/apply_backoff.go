package kube

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// maxAppliesBeforeBackoff is how many times in a row the operator applies an object that another client
	// keeps reverting, before it starts to back off.
	maxAppliesBeforeBackoff = 5
	// initialApplyBackoff and maxApplyBackoff bound the exponential backoff between applies of an object that
	// another client keeps reverting.
	initialApplyBackoff = time.Second
	maxApplyBackoff     = 5 * time.Minute
)

// ApplyBackoff tracks the objects that another client reverts each time the operator applies them. Such an
// object is reapplied with exponential backoff, so that the operator can do its other work in between. The
// zero value is ready for concurrent use.
type ApplyBackoff struct {
	mu sync.Mutex
	// lastApplyByObjectKey holds the last apply of each object, keyed by its cluster and "Kind/name". It is
	// guarded by mu.
	lastApplyByObjectKey map[string]applyRecord
}

// applyRecord describes the operator's last server-side apply of an object.
type applyRecord struct {
	appliedHash string
	// consecutiveApplyCount is how many times in a row the operator has applied the same desired object. It
	// is reset if the object was not applied for 2*maxApplyBackoff.
	consecutiveApplyCount int
	appliedAt             time.Time
}

func backoffKey(cluster client.ObjectKey, name string) string {
	return cluster.String() + "/" + name
}

// NeedsApply reports whether an object differs from its desired state and should be applied now. name has the
// form "Kind/name". While the operator is backing off because another client keeps reverting the object,
// apply is false and conflict describes the problem.
func (c *ApplyBackoff) NeedsApply(
	cluster client.ObjectKey, name string, desired, live client.Object, now time.Time,
) (apply bool, conflict string) {
	switch {
	case !differsFromLive(desired, live):
		return false, ""
	case c.backoffElapsed(backoffKey(cluster, name), desired, now):
		return true, ""
	}
	return false, describeApplyConflict(name, desired, live)
}

func (c *ApplyBackoff) backoffElapsed(key string, desired client.Object, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.lastApplyByObjectKey[key]
	if last.appliedHash != desired.GetAnnotations()[annotationAppliedHash] || last.consecutiveApplyCount < maxAppliesBeforeBackoff {
		return true
	}
	pause := min(initialApplyBackoff<<min(last.consecutiveApplyCount-maxAppliesBeforeBackoff, 16), maxApplyBackoff)
	return !now.Before(last.appliedAt.Add(pause))
}

// RecordApply records that the operator has just applied an object. If the same desired object has to be
// applied again and again, NeedsApply starts to back off.
func (c *ApplyBackoff) RecordApply(cluster client.ObjectKey, name string, desired client.Object, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := backoffKey(cluster, name)
	next := applyRecord{appliedHash: desired.GetAnnotations()[annotationAppliedHash], consecutiveApplyCount: 1, appliedAt: now}
	if last := c.lastApplyByObjectKey[key]; last.appliedHash == next.appliedHash && now.Before(last.appliedAt.Add(2*maxApplyBackoff)) {
		next.consecutiveApplyCount += last.consecutiveApplyCount
	}
	if c.lastApplyByObjectKey == nil {
		c.lastApplyByObjectKey = map[string]applyRecord{}
	}
	c.lastApplyByObjectKey[key] = next
}

// ForgetCluster drops the backoff state of all objects of a deleted cluster.
func (c *ApplyBackoff) ForgetCluster(cluster client.ObjectKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key := range c.lastApplyByObjectKey {
		if strings.HasPrefix(key, backoffKey(cluster, "")) {
			delete(c.lastApplyByObjectKey, key)
		}
	}
}

// describeApplyConflict returns a message that says who reverts the operator's changes.
func describeApplyConflict(name string, desired, live client.Object) string {
	if isNilObject(live) {
		return fmt.Sprintf("Another client keeps deleting %s; find and stop it", name)
	}
	field := FirstUnownedFieldPath(desired, live)
	return fmt.Sprintf("%s keeps reverting %s of %s; stop that, or set the value that you want in the cluster's spec",
		cmp.Or(latestNonOperatorFieldManager(live), "something"), cmp.Or(field, "metadata.annotations"), name)
}
