package main

import (
	"context"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

func TestConnectionArgsAreQuotedAndOmitThePassword(t *testing.T) {
	for want, args := range map[string][]string{
		"": {"--timeout=1s"},
		` --endpoints=a:1,b:2 --cacert='it'\''s a.crt'`: {"--endpoints=a:1", "--endpoints=b:2", "--cacert=it's a.crt"},
		" --user=root --password-stdin":                 {"--user=root:secret"},
		" --user=me --password-stdin":                   {"--user=me", "--password-stdin"},
		" --cert=c --key=k --user=me":                   {"--user=me", "--key=k", "--cert=c"},
	} {
		cmd := newReplicaCommand()
		if err := cmd.ParseFlags(args); err != nil || connectionArgs(cmd) != want {
			t.Errorf("%q: got %q, %v, want %q", args, connectionArgs(cmd), err, want)
		}
	}
}

// advisingReplicas has the keyspace "fenced", and the keyspace "slow", whose promotion outlasts the command.
type advisingReplicas struct {
	metastorepb.UnimplementedReplicasServer
	interrupt context.CancelFunc
}

func (advisingReplicas) Promote(context.Context, *metastorepb.ReplicaPromoteRequest) (*metastorepb.ReplicaStatusResponse, error) {
	return &metastorepb.ReplicaStatusResponse{}, nil
}

func (s advisingReplicas) Status(_ context.Context, r *metastorepb.ReplicaStatusRequest) (*metastorepb.ReplicaStatusResponse, error) {
	k := &metastorepb.Replica{Keyspace: r.Keyspace, Phase: metastorepb.ReplicaPhase_REPLICA_PROMOTED, Fenced: true}
	if r.Keyspace == "slow" {
		k.PromotionRequested = true
		s.interrupt()
	}
	return &metastorepb.ReplicaStatusResponse{Replica: k}, nil
}

func TestAdviceNamesTheClusterAndTheKeyspace(t *testing.T) {
	for command, want := range map[string]string{
		"replica promote fenced": "metastore replica unfence fenced",
		"replica promote slow":   "metastore replica abort slow",
		"keyspace disarm a":      "run: metastore upgrade finish",
	} {
		t.Run(command, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			s := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
				return status.Error(codes.FailedPrecondition, state.ErrFeatureLevelTooLow.Error())
			}))
			metastorepb.RegisterReplicasServer(s, advisingReplicas{interrupt: interrupt})
			go s.Serve(l)
			defer s.Stop()
			endpoints := " --endpoints=http://" + l.Addr().String()
			cmd := newReplicaCommand()
			if strings.HasPrefix(command, "keyspace") {
				cmd = newKeyspaceCommand()
			}
			cmd.SetArgs(strings.Fields(command + endpoints)[1:])
			cmd.SetOut(new(strings.Builder))
			cmd.SetErr(new(strings.Builder))
			if err := cmd.ExecuteContext(ctx); err == nil || !strings.Contains(err.Error(), want+endpoints) {
				t.Errorf("got %v, want %q", err, want+endpoints)
			}
		})
	}
}

func TestAdviceForTheSourceIsNotDirectedToTheReplica(t *testing.T) {
	cmd := newReplicaCommand()
	advice := status.Error(codes.FailedPrecondition, "upgrade all members of the source, then run: metastore upgrade finish")
	if err := cmd.ParseFlags([]string{"--endpoints=replica:2379"}); err != nil || completeAdvice(cmd, advice) != advice {
		t.Errorf("got %v, %v", completeAdvice(cmd, advice), err)
	}
}
