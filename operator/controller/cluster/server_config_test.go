package cluster

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/operator/resources"
)

func TestOnlyAnInvalidFlagCountsAsRejection(t *testing.T) {
	for _, c := range []struct {
		code      int32
		log, want string
	}{
		{2, "a log line\nmetastore: --a is not valid\n--b is not valid\n", "--a is not valid --b is not valid"},
		{2, "", "exit code 2"},
		{2, "metastore: --config-file: open /etc/metastore/members/x-0.1.yaml: no such file or directory\n", ""},
		{2, "panic: fips140: unknown GODEBUG setting\n\ngoroutine 1 [running]:\n", ""},
		{7, "metastore: the data is corrupt\n", ""},
	} {
		pod := &corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
			Name:  resources.MemberContainerName,
			State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: c.code, Message: c.log}},
		}}}}
		if got := invalidFlagMessage(pod); got != c.want {
			t.Errorf("%q: got %q, want %q", c.log, got, c.want)
		}
	}
}
