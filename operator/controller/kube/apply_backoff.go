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
	maxImmediateApplies = 5
	// initialApplyBackoff and maxApplyBackoff bound the exponential backoff that follows.
	initialBackoff = time.Second
	maxBackoff     = 5 * time.Minute
)

// ApplyBackoff tracks the objects that another client reverts each time the operator applies them. Such an
// object is reapplied with exponential backoff, so that the operator can do its other work in between. The
// zero value is ready for concurrent use.
type ApplyBackoff struct {
	mu sync.Mutex
	// lastApplyByObjectKey is guarded by mu.
	applied map[string]applyRecord
}

// applyRecord describes the last apply of an object.
type applyRecord struct {
	hash string
	// consecutiveApplyCount is how many times in a row the same hash was applied, less than 2*maxApplyBackoff
	// apart.
	count int
	at    time.Time
}

func backoffKey(cluster client.ObjectKey, name string) string {
	return cluster.String() + "/" + name
}

// NeedsApply reports whether a cluster's desired object has to be applied now. name has the form "Kind/name".
// If the object differs but is in backoff, conflict is a message that says who keeps changing it.
func (c *ApplyBackoff) NeedsApply(cluster client.ObjectKey, name string, desired, live client.Object, now time.Time) (apply bool, conflict string) {
	switch {
	case !differs(desired, live):
		return false, ""
	case c.backoffElapsed(backoffKey(cluster, name), desired, now):
		return true, ""
	}
	return false, describeConflict(name, desired, live)
}

func (c *ApplyBackoff) backoffElapsed(key string, desired client.Object, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.applied[key]
	if last.hash != desired.GetAnnotations()[annotationAppliedHash] || last.count < maxImmediateApplies {
		return true
	}
	pause := min(initialBackoff<<min(last.count-maxImmediateApplies, 16), maxBackoff)
	return !now.Before(last.at.Add(pause))
}

// RecordApply records that an object was applied because it differed.
func (c *ApplyBackoff) RecordApply(cluster client.ObjectKey, name string, desired client.Object, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := backoffKey(cluster, name)
	next := applyRecord{hash: desired.GetAnnotations()[annotationAppliedHash], count: 1, at: now}
	if last := c.applied[key]; last.hash == next.hash && now.Before(last.at.Add(2*maxBackoff)) {
		next.count += last.count
	}
	if c.applied == nil {
		c.applied = map[string]applyRecord{}
	}
	c.applied[key] = next
}

// ForgetCluster drops all records of a deleted cluster.
func (c *ApplyBackoff) Forget(cluster client.ObjectKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key := range c.applied {
		if strings.HasPrefix(key, backoffKey(cluster, "")) {
			delete(c.applied, key)
		}
	}
}

// describeApplyConflict returns a message that says who reverts the operator's changes.
func describeConflict(name string, desired, live client.Object) string {
	if isNil(live) {
		return fmt.Sprintf("Another client keeps deleting %s; find and stop it", name)
	}
	field := LostField(desired, live)
	return fmt.Sprintf("%s keeps reverting %s of %s; stop that, or set the value that you want in the cluster's spec",
		cmp.Or(lastWriter(live), "something"), cmp.Or(field, "metadata.annotations"), name)
}
