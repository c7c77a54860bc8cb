package main

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// startAndWipeFirst starts three members, and wipes the first. Its flags then name only itself, as kubeadm's do.
func startAndWipeFirst(t *testing.T) (first *member.Member, others []*member.Member) {
	members := member.StartCluster(t, config.EngineMemory, 3)
	first = members[0]
	waitForLogLine(first, "published this member's name")
	putKey(t, member.Connect(t, first), "old")
	first.Terminate()
	mustSucceed(t, os.RemoveAll(first.Dir))
	first.Program = etcdProgram
	first.InitialCluster = first.Name + "=http://" + first.PeerAddr
	return first, members[1:]
}

func waitForLogLine(m *member.Member, text string) {
	m.T.Helper()
	member.Eventually(m.T, time.Minute, func() error {
		if !strings.Contains(m.Output.String(), text) {
			return errors.New("no log line with " + text)
		}
		return nil
	})
}

func TestWipedFirstMemberStaysDownUntilItRejoins(t *testing.T) {
	t.Parallel()
	first, others := startAndWipeFirst(t)
	wantDataLost := func() {
		t.Helper()
		first.Start()
		if code := first.WaitForExitCode(member.StartTimeout); code != exit.DataLost {
			t.Fatalf("exit code %d, want %d", code, exit.DataLost)
		}
	}
	wantDataLost()
	waitForLogLine(first, "request cluster ID mismatch")

	c := member.Connect(t, others...)
	list, err := c.MemberList(t.Context())
	mustSucceed(t, err)
	for _, m := range list.Members {
		if m.Name == first.Name {
			member.Eventually(t, time.Minute, func() error {
				_, err := c.MemberRemove(t.Context(), m.ID)
				return err
			})
		}
	}
	wantDataLost() // although the old peers have stopped sending requests

	member.Eventually(t, time.Minute, func() error {
		_, err := c.MemberAdd(t.Context(), []string{"http://" + first.PeerAddr})
		return err
	})
	mustSucceed(t, os.RemoveAll(first.Dir))
	first.InitialCluster = others[0].InitialCluster
	first.InitialClusterState = "existing"
	wantKeyCount(t, startAndConnect(first), "old", 1)
}

func TestMemberRestoredAloneDoesNotServeBesideItsOldCluster(t *testing.T) {
	t.Parallel()
	for name, recoverCluster := range map[string]func(first, other *member.Member){
		"the old cluster loses its quorum": func(_, other *member.Member) { other.Kill() },
		"a new cluster is forced": func(first, _ *member.Member) {
			first.StartWithArgs(append(first.Args(), "--force-new-cluster"))
			first.WaitServing()
			first.Terminate()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first, others := startAndWipeFirst(t)
			restoreWithEtcdLibrary(first, first.Dir, "")
			for range 2 {
				first.Start()
				wantRefusal(first, "was restored as a single-member cluster")
			}
			recoverCluster(first, others[0])
			first.Output = &member.Output{}
			first.InitialCluster = others[0].InitialCluster
			c := startAndConnect(first)
			waitForLogLine(first, "request cluster ID mismatch")
			wantKeyCount(t, c, recordedKey, 1)
			first.Terminate()
		})
	}
}

func TestRestoreWithoutTheOtherMembersIsLogged(t *testing.T) {
	t.Parallel()
	m := newMemberCalledEtcd(t, config.EngineMemory)
	restoreWithEtcdLibrary(m, m.Dir, "")
	m.InitialCluster += "," + member.New(t, "second", "").InitialCluster
	startAndConnect(m)
	waitForLogLine(m, "without the other members in --initial-cluster")
}
