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
	// maxAppliesBeforeBackoff is how often an object is reapplied without delay.
	maxAppliesBeforeBackoff = 5
	// initialApplyBackoff and maxApplyBackoff bound the exponential backoff that follows.
	initialApplyBackoff = time.Second
	maxApplyBackoff     = 5 * time.Minute
)

// ApplyBackoff tracks the objects that another client reverts each time the operator applies them. Such an
// object is reapplied with exponential backoff, so that the operator can do its other work in between. The
// zero value is ready for concurrent use.
type ApplyBackoff struct {
	mu sync.Mutex
	// lastApplyByObjectKey is guarded by mu.
	lastApplyByObjectKey map[string]applyRecord
}

// applyRecord describes the last apply of an object.
type applyRecord struct {
	appliedHash string
	// consecutiveApplyCount is how many times in a row the same hash was applied, less than 2*maxApplyBackoff
	// apart.
	consecutiveApplyCount int
	appliedAt             time.Time
}

func backoffKey(cluster client.ObjectKey, name string) string {
	return cluster.String() + "/" + name
}

// NeedsApply reports whether a cluster's desired object has to be applied now. name has the form "Kind/name".
// If the object differs but is in backoff, conflict is a message that says who keeps changing it.
func (c *ApplyBackoff) NeedsApply(cluster client.ObjectKey, name string, desired, live client.Object, now time.Time) (apply bool, conflict string) {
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

// RecordApply records that an object was applied because it differed.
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

// ForgetCluster drops all records of a deleted cluster.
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
		cmp.Or(lastOtherFieldManager(live), "something"), cmp.Or(field, "metadata.annotations"), name)
}
