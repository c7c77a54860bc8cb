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
	// maxImmediateApplies is how often an object is reapplied without delay.
	promptApplies = 5
	// initialBackoff and maxBackoff bound the exponential backoff that follows.
	firstPause   = time.Second
	longestPause = 5 * time.Minute
)

// ApplyBackoff tracks the objects that another client reverts each time the operator applies them. Such an
// object is reapplied with exponential backoff, so that the operator can do its other work in between. The
// zero value is ready for concurrent use.
type Contests struct {
	mu sync.Mutex
	// applied is guarded by mu.
	applied map[string]application
}

// applyRecord describes the last apply of an object.
type application struct {
	hash string
	// count is how many times in a row the same hash was applied, less than 2*maxBackoff apart.
	times int
	at    time.Time
}

func contestKey(cluster client.ObjectKey, name string) string {
	return cluster.String() + "/" + name
}

// NeedsApply reports whether a cluster's desired object has to be applied now. name has the form "Kind/name".
// If the object differs but is in backoff, conflict is a message that says who keeps changing it.
func (c *Contests) Differs(cluster client.ObjectKey, name string, wanted, live client.Object, now time.Time) (apply bool, contest string) {
	switch {
	case !differs(wanted, live):
		return false, ""
	case c.due(contestKey(cluster, name), wanted, now):
		return true, ""
	}
	return false, describeContest(name, wanted, live)
}

func (c *Contests) due(key string, wanted client.Object, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.applied[key]
	if last.hash != wanted.GetAnnotations()[annotationApplied] || last.times < promptApplies {
		return true
	}
	pause := min(firstPause<<min(last.times-promptApplies, 16), longestPause)
	return !now.Before(last.at.Add(pause))
}

// RecordApply records that an object was applied because it differed.
func (c *Contests) Applied(cluster client.ObjectKey, name string, wanted client.Object, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := contestKey(cluster, name)
	next := application{hash: wanted.GetAnnotations()[annotationApplied], times: 1, at: now}
	if last := c.applied[key]; last.hash == next.hash && now.Before(last.at.Add(2*longestPause)) {
		next.times += last.times
	}
	if c.applied == nil {
		c.applied = map[string]application{}
	}
	c.applied[key] = next
}

// Forget drops all records of a deleted cluster.
func (c *Contests) Forget(cluster client.ObjectKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key := range c.applied {
		if strings.HasPrefix(key, contestKey(cluster, "")) {
			delete(c.applied, key)
		}
	}
}

// describeConflict returns a message that says who reverts the operator's changes.
func describeContest(name string, wanted, live client.Object) string {
	if isNil(live) {
		return fmt.Sprintf("Another client keeps deleting %s; find and stop it", name)
	}
	field := LostField(wanted, live)
	return fmt.Sprintf("%s keeps reverting %s of %s; stop that, or set the value that you want in the cluster's spec",
		cmp.Or(lastWriter(live), "something"), cmp.Or(field, "metadata.annotations"), name)
}
