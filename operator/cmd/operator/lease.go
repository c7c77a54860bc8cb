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

// sharedLease is the name of the lease for operators that are not given one of their own.
// Operators for different namespaces need different ones.
const sharedLease = "metastore-operator.metastore.io"

// ownLease is the lease of an operator that has one of its own. Its previous release may
// still run and hold the shared lease. So it waits until no other pod of its Deployment
// holds the shared lease. Then the two never act at the same time.
type ownLease struct {
	resourcelock.Interface
	shared coordinationv1client.LeaseInterface
	now    func() time.Time
}

// newLease gives the lock of a lease; nil for the shared one, which the manager makes.
func newLease(config *rest.Config, o options) (resourcelock.Interface, error) {
	if !o.leaderElect || o.lease == sharedLease {
		return nil, nil
	}
	lock, err := leaderelection.NewResourceLock(config, noEvents{}, leaderelection.Options{
		LeaderElection: true, LeaderElectionID: o.lease, RenewDeadline: 10 * time.Second,
	})
	if err != nil {
		return nil, fmt.Errorf("make the lease %s: %w", o.lease, err)
	}
	client, err := coordinationv1client.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("make the lease %s: %w", o.lease, err)
	}
	namespace, _, _ := strings.Cut(lock.Describe(), "/")
	return ownLease{Interface: lock, shared: client.Leases(namespace), now: time.Now}, nil
}

// Get implements resourcelock.Interface. It is called before any try to lead.
func (l ownLease) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	shared, err := l.shared.Get(ctx, sharedLease, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) { // a role may cover only its own lease
		return nil, nil, fmt.Errorf("get the lease %s: %w", sharedLease, err)
	}
	if err == nil && l.heldBeside(shared) {
		return nil, nil, fmt.Errorf("%s still holds the lease %s", *shared.Spec.HolderIdentity, sharedLease)
	}
	return l.Interface.Get(ctx)
}

// heldBeside says that another pod of the same Deployment holds a lease.
func (l ownLease) heldBeside(lease *coordinationv1.Lease) bool {
	s := lease.Spec
	if s.HolderIdentity == nil || s.RenewTime == nil || s.LeaseDurationSeconds == nil {
		return false
	}
	ends := s.RenewTime.Add(time.Duration(*s.LeaseDurationSeconds) * time.Second)
	return l.now().Before(ends) && deploymentOf(*s.HolderIdentity) == deploymentOf(l.Identity())
}

// deploymentOf takes the name of a Deployment from an identity, which is the name of
// its pod, DEPLOYMENT-HASH-SUFFIX, and something after an underscore.
func deploymentOf(identity string) string {
	pod, _, _ := strings.Cut(identity, "_")
	for range 2 {
		if i := strings.LastIndexByte(pod, '-'); i >= 0 {
			pod = pod[:i]
		}
	}
	return pod
}

// noEvents sends no events about who leads: the lease and the log show that.
type noEvents struct{ recorder.Provider }

func (noEvents) GetEventRecorderFor(string) record.EventRecorder { return nil }
