// Package protection keeps a store writable when a client fills its quota. Near a quota, it refuses new keys and
// growth in the largest resources, compacts history early, and disarms NOSPACE once there is space again.
// docs/operate/quota-protection.md describes the behavior.
//
// The verdict is a pure function of the current sizes (resources.go, verdict.go), so nothing is stored or replicated,
// and a restart changes nothing. Blaming recent growth instead would depend on what each process has seen. The limits
// are relative to the largest resource rather than to the free space, as in a switch's dynamic thresholds, because
// several runaways of equal size would there leave less room than the error of the engine's size estimate.
//
// Each member decides for the requests that it receives. A Manager has one guard for each quota that is nearly used:
// the member's, which covers all keyspaces, and those of tenants. A guard scans its keyspaces' key indexes (scan.go)
// after they have changed, and publishes the verdict that the write path reads (admission.go).
package protection
