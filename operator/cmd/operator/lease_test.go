package main

import (
	"context"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// unheldLock is a lock without a holder.
type unheldLock struct{ resourcelock.Interface }

func (unheldLock) Identity() string { return "team-a-metastore-operator-6c5d-xk2p9_1" }
func (unheldLock) Get(context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	return &resourcelock.LeaderElectionRecord{}, nil, nil
}

func TestAnUpgradedOperatorWaitsForTheOneThatItReplaces(t *testing.T) {
	now := time.Unix(1000, 0)
	for _, c := range []struct {
		name, holder string
		renewed      time.Duration
		free         bool
	}{
		{"nobody holds the shared lease", "", 0, true},
		{"the one before holds it", "team-a-metastore-operator-77f9-abcde_2", 5 * time.Second, false},
		{"the one before has ended", "team-a-metastore-operator-77f9-abcde_2", 20 * time.Second, true},
		{"another release holds it", "team-b-metastore-operator-77f9-abcde_2", 5 * time.Second, true},
	} {
		lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: defaultLeaseName}}
		lease.Spec.HolderIdentity, lease.Spec.LeaseDurationSeconds = &c.holder, new(int32(15))
		lease.Spec.RenewTime = &metav1.MicroTime{Time: now.Add(-c.renewed)}
		client := fake.NewClientset(lease)
		l := customLeaseLock{
			Interface: unheldLock{}, defaultLeaseClient: client.CoordinationV1().Leases("ns"), now: func() time.Time { return now },
		}
		if _, _, err := l.Get(t.Context()); (err == nil) != c.free {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestAnUnreadableSharedLeaseIsNotFree(t *testing.T) {
	for failure, isFree := range map[error]bool{
		apierrors.NewNotFound(coordinationv1.Resource("leases"), defaultLeaseName): true,
		apierrors.NewServiceUnavailable("overloaded"):                              false,
	} {
		client := fake.NewClientset()
		client.PrependReactor("get", "leases", func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, failure })
		l := customLeaseLock{Interface: unheldLock{}, defaultLeaseClient: client.CoordinationV1().Leases("ns"), now: time.Now}
		if _, _, err := l.Get(t.Context()); (err == nil) != isFree {
			t.Errorf("%v: got %v", failure, err)
		}
	}
}
