package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordinationv1client "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/client-go/tools/record"
	"sigs.k8s.io/controller-runtime/pkg/leaderelection"
	"sigs.k8s.io/controller-runtime/pkg/recorder"
)

// defaultLeaseName is the default name of the leader election Lease. Operators that watch different namespaces
// need different Leases.
const defaultLeaseName = "metastore-operator.metastore.io"

// customLeaseLock is the leader election lock for an operator with a custom Lease name. During an upgrade,
// an older pod of the same Deployment may still hold the default Lease. The lock cannot be acquired until
// that pod releases the default Lease, so that both pods never lead at the same time.
type customLeaseLock struct {
	resourcelock.Interface
	defaultLeaseClient coordinationv1client.LeaseInterface
	now                func() time.Time
}

// newLeaderElectionLock returns the leader election lock for a non-default Lease name. It returns nil if
// leader election is disabled, or if the default Lease is used, for which controller-runtime creates the lock
// itself.
func newLeaderElectionLock(config *rest.Config, o options) (resourcelock.Interface, error) {
	if !o.leaderElect || o.leaseName == defaultLeaseName {
		return nil, nil
	}
	lock, err := leaderelection.NewResourceLock(config, noopRecorderProvider{}, leaderelection.Options{
		LeaderElection: true, LeaderElectionID: o.leaseName, RenewDeadline: 10 * time.Second,
	})
	if err != nil {
		return nil, fmt.Errorf("create the lock for Lease %s: %w", o.leaseName, err)
	}
	client, err := coordinationv1client.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create the lock for Lease %s: %w", o.leaseName, err)
	}
	namespace, _, _ := strings.Cut(lock.Describe(), "/")
	return customLeaseLock{Interface: lock, defaultLeaseClient: client.Leases(namespace), now: time.Now}, nil
}

// Get implements resourcelock.Interface. It returns an error while a pod of the same Deployment holds the
// default Lease, which keeps this operator from becoming the leader.
func (l customLeaseLock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	shared, err := l.defaultLeaseClient.Get(ctx, defaultLeaseName, metav1.GetOptions{})
	// A Forbidden error is ignored, because RBAC may allow access only to the operator's own Lease.
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) {
		return nil, nil, fmt.Errorf("get Lease %s: %w", defaultLeaseName, err)
	}
	if err == nil && l.heldBySameDeployment(shared) {
		return nil, nil, fmt.Errorf("%s still holds Lease %s", *shared.Spec.HolderIdentity, defaultLeaseName)
	}
	return l.Interface.Get(ctx)
}

// heldBySameDeployment reports whether a pod of this operator's Deployment holds a Lease.
func (l customLeaseLock) heldBySameDeployment(lease *coordinationv1.Lease) bool {
	s := lease.Spec
	if s.HolderIdentity == nil || s.RenewTime == nil || s.LeaseDurationSeconds == nil {
		return false
	}
	expiresAt := s.RenewTime.Add(time.Duration(*s.LeaseDurationSeconds) * time.Second)
	return l.now().Before(expiresAt) && deploymentNameFromIdentity(*s.HolderIdentity) == deploymentNameFromIdentity(l.Identity())
}

// deploymentNameFromIdentity extracts the Deployment's name from the holder identity of a Lease, which is a
// pod name followed by an ID: DEPLOYMENT-HASH-SUFFIX_ID.
func deploymentNameFromIdentity(identity string) string {
	pod, _, _ := strings.Cut(identity, "_")
	for range 2 {
		if i := strings.LastIndexByte(pod, '-'); i >= 0 {
			pod = pod[:i]
		}
	}
	return pod
}

// noopRecorderProvider suppresses leader election events, because the Lease and the log already show the leader.
type noopRecorderProvider struct{ recorder.Provider }

func (noopRecorderProvider) GetEventRecorderFor(string) record.EventRecorder { return nil }
