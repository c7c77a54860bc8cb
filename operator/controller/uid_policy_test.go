package controller

import (
	"errors"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/operator/resources"
)

// groups is a fake discovery client that serves these API groups.
type groups []string

func (g groups) ServerGroups() (*metav1.APIGroupList, error) {
	if g == nil {
		return nil, errors.New("no answer")
	}
	list := &metav1.APIGroupList{}
	for _, name := range g {
		list.Groups = append(list.Groups, metav1.APIGroup{Name: name})
	}
	return list, nil
}

func TestOpenShiftAssignsUIDs(t *testing.T) {
	for _, c := range []struct {
		groups groups
		want   resources.UIDPolicy
		fails  bool
	}{
		{groups{"apps", "batch"}, resources.OperatorAssignsUIDs, false},
		{groups{"apps", "route.openshift.io", "security.openshift.io"}, resources.PlatformAssignsUIDs, false},
		{nil, resources.OperatorAssignsUIDs, true},
	} {
		if got, err := DetectUIDPolicy(c.groups); got != c.want || (err != nil) != c.fails {
			t.Errorf("%v: %v, %v", c.groups, got, err)
		}
	}
}
