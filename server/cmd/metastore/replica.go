package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

const replicaLongHelp = `Make a keyspace a replica of a source: etcd from v3.5 on, or a MetaStore keyspace. The replica
has the source's revisions, leases, users and roles. It serves reads and watches, and
forwards writes, so clients can move to it one at a time. Promoting it fences the source.

--endpoints and the other connection flags refer to the replica's cluster. KEYSPACE
defaults to the default keyspace, and must exist.`

// replicaPollInterval is how often a command that waits for a replica reads its status.
const replicaPollInterval = 200 * time.Millisecond

func newReplicaCommand() *cobra.Command {
	c := &connectionFlags{}
	cmd := &cobra.Command{
		Use: "replica", Short: "Follow etcd or another cluster, to migrate without downtime or to keep a standby", Long: replicaLongHelp,
		Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.registerFlags(cmd.PersistentFlags())
	registerOutputFlags(cmd.PersistentFlags())
	cmd.PersistentFlags().Lookup("timeout").Usage += " The default does not apply to start and promote."
	cmd.AddCommand(c.newReplicaStartCommand(), c.newReplicaStatusCommand(), c.newReplicaPromoteCommand(),
		c.newReplicaRPCCommand("detach", "Make a replica a writable copy without touching its source, to end a rehearsal",
			func(ctx context.Context, r replicaClient) error {
				return r.printPromotion(r.Detach(ctx, &metastorepb.ReplicaDetachRequest{Keyspace: r.keyspace}))
			}),
		c.newReplicaRPCCommand("abort", "Cancel an unfinished promotion, or a start that has not changed any data yet",
			func(ctx context.Context, r replicaClient) error {
				return r.print(r.Abort(ctx, &metastorepb.ReplicaAbortRequest{Keyspace: r.keyspace}))
			}),
		c.newReplicaRPCCommand("unfence", "Make a fenced source writable again if its replica is lost; all watchers relist",
			func(ctx context.Context, r replicaClient) error {
				return r.print(r.Unfence(ctx, &metastorepb.ReplicaUnfenceRequest{Keyspace: r.keyspace}))
			}))
	return cmd
}

// replicaClient is the Replicas client of a command, with the keyspace that the command names.
type replicaClient struct {
	metastorepb.ReplicasClient
	keyspace    string
	out, errOut io.Writer
	asJSON      bool
	// adviceArgs directs an advised replica command to the same keyspace and cluster.
	adviceArgs string
}

func (c *connectionFlags) newReplicaRPCCommand(name, short string, do func(context.Context, replicaClient) error) *cobra.Command {
	return &cobra.Command{
		Use: name + " [KEYSPACE]", Short: short,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return usageError(fmt.Errorf("wrong number of arguments (%d); usage: %s", len(args), cmd.UseLine()))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.withClient(cmd, func(ctx context.Context, client *clientv3.Client) error {
				keyspace := strings.Join(args, "")
				return do(ctx, replicaClient{
					ReplicasClient: metastorepb.NewReplicasClient(client.ActiveConnection()),
					keyspace:       keyspace,
					out:            cmd.OutOrStdout(),
					errOut:         cmd.ErrOrStderr(),
					adviceArgs:     cmp.Or(keyspace, "default") + connectionArgs(cmd),
					asJSON:         wantsJSON(cmd),
				})
			})
		},
	}
}

func (c *connectionFlags) newReplicaStartCommand() *cobra.Command {
	request := &metastorepb.ReplicaStartRequest{Source: &metastorepb.ReplicaSource{}}
	source := request.Source
	var caFile, certFile, keyFile, user string
	var cmd *cobra.Command
	cmd = c.newReplicaRPCCommand("start", "Make an empty keyspace a replica, or update a replica's endpoints and credentials",
		func(ctx context.Context, r replicaClient) error {
			request.Keyspace = r.keyspace
			started, err := r.Start(ctx, request)
			if err != nil {
				return err
			}
			for _, warning := range started.Warnings {
				fmt.Fprintln(r.errOut, "Warning:", warning)
			}
			err = r.awaitStart(ctx)
			if !slices.ContainsFunc(authErrors, func(e error) bool { return errors.Is(err, e) }) {
				return err
			}
			if source.Username == "" {
				return fmt.Errorf("stopped waiting, because the replica now has the source's users; it continues, "+
					"so add the --user of one with the root role to: metastore replica status %s", r.adviceArgs)
			}
			c.username = source.Username
			c.password = source.Password
			return c.withClient(cmd, func(ctx context.Context, client *clientv3.Client) error {
				r.ReplicasClient = metastorepb.NewReplicasClient(client.ActiveConnection())
				return r.awaitStart(ctx)
			})
		})
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		if len(source.Endpoints) == 0 {
			return usageError(errors.New("--source-endpoints is required"))
		}
		for _, f := range []struct {
			flag, path string
			data       *[]byte
		}{{"cacert", caFile, &source.Ca}, {"cert", certFile, &source.Cert}, {"key", keyFile, &source.Key}} {
			if f.path == "" {
				continue
			}
			if *f.data, err = os.ReadFile(f.path); err != nil {
				return usageError(fmt.Errorf("--source-%s: %w", f.flag, err))
			}
		}
		var hasPassword bool
		if source.Username, source.Password, hasPassword = strings.Cut(user, ":"); !hasPassword {
			source.Password = os.Getenv("METASTORE_SOURCE_PASSWORD")
		}
		return nil
	}
	fs := cmd.Flags()
	fs.StringSliceVar(&source.Endpoints, "source-endpoints", nil,
		"Comma-separated list of the source's client URLs. Every member of this cluster must be able to reach them.")
	fs.StringVar(&caFile, "source-cacert", "", "Path to the CA bundle that verifies the source's certificates.")
	fs.StringVar(&certFile, "source-cert", "", "Path to the client certificate to present to the source.")
	fs.StringVar(&keyFile, "source-key", "", "Path to that certificate's private key.")
	fs.StringVar(&user, "source-user", "",
		"User of the source with the root role: NAME:PASSWORD, or NAME with the password in METASTORE_SOURCE_PASSWORD.")
	fs.StringVar(&source.Keyspace, "source-keyspace", "",
		"Follow only this keyspace of a MetaStore cluster. Without it, a default keyspace follows all keyspaces.")
	fs.Int64Var(&request.DiscardDataAtRevision, "discard-data-at-revision", 0,
		"Replace the keyspace's data, provided that it is at exactly this revision. "+
			"For a standby, also soft-delete the other keyspaces that cannot follow the source.")
	return withoutDefaultTimeout(c, cmd)
}

func (c *connectionFlags) newReplicaStatusCommand() *cobra.Command {
	return c.newReplicaRPCCommand("status", "Show the phase and the lag of a replica", func(ctx context.Context, r replicaClient) error {
		return r.print(r.Status(ctx, &metastorepb.ReplicaStatusRequest{Keyspace: r.keyspace}))
	})
}

func (c *connectionFlags) newReplicaPromoteCommand() *cobra.Command {
	var force bool
	cmd := c.newReplicaRPCCommand("promote", "Fence the source, and make the replica accept writes itself",
		func(ctx context.Context, r replicaClient) error {
			if _, err := r.Promote(ctx, &metastorepb.ReplicaPromoteRequest{Keyspace: r.keyspace, Force: force}); err != nil {
				return err
			}
			s, err := r.await(ctx, func(s *metastorepb.ReplicaStatusResponse) bool { return !s.Replica.PromotionRequested })
			return r.printPromotion(s, err)
		})
	cmd.Flags().BoolVar(&force, "force", false,
		"Promote at once, and then fence the source if it responds. Writes that the replica lacks are lost, "+
			"and all watchers relist. To leave the source writable, use detach.")
	return withoutDefaultTimeout(c, cmd)
}

// authErrors are what a client gets after a replica has replaced its users with those of the source.
var authErrors = []error{
	rpctypes.ErrGRPCUserEmpty, rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCInvalidAuthToken,
	rpctypes.ErrAuthFailed, rpctypes.ErrUserEmpty,
}

// awaitStart waits until the replica follows its source, with all keyspaces if it is a standby. If it fails before
// it has changed any data, awaitStart aborts it.
func (r replicaClient) awaitStart(ctx context.Context) error {
	s, err := r.await(ctx, func(s *metastorepb.ReplicaStatusResponse) bool {
		k := s.Replica
		loading := k.Phase == metastorepb.ReplicaPhase_REPLICA_LOADING || s.IsStandbyLoading()
		connecting := k.Phase == metastorepb.ReplicaPhase_REPLICA_STARTING && k.Error == ""
		return !loading && !connecting
	})
	switch s.GetReplica().GetPhase() {
	case metastorepb.ReplicaPhase_REPLICA_STARTING:
		if _, err := r.Abort(ctx, &metastorepb.ReplicaAbortRequest{Keyspace: r.keyspace}); err != nil {
			return fmt.Errorf("%s; the replica keeps retrying", s.Replica.Error)
		}
		return fmt.Errorf("%s; nothing was changed", s.Replica.Error)
	case metastorepb.ReplicaPhase_REPLICA_NONE:
		return cmp.Or(err, errors.New("the start was aborted"))
	}
	return r.print(s, err)
}

// await polls the replica's status until done returns true, and prints each new problem on the way.
func (r replicaClient) await(
	ctx context.Context, done func(*metastorepb.ReplicaStatusResponse) bool,
) (*metastorepb.ReplicaStatusResponse, error) {
	printed := map[string]bool{"": true}
	for {
		s, err := r.Status(ctx, &metastorepb.ReplicaStatusRequest{Keyspace: r.keyspace})
		switch {
		case err == nil && done(s):
			return s, nil
		case ctx.Err() != nil:
			return nil, fmt.Errorf("stopped waiting, but the cluster continues\n"+
				"to see its progress: metastore replica status %s\n"+
				"to cancel it: metastore replica abort %[1]s", r.adviceArgs)
		case err != nil && status.Code(err) != codes.Unavailable:
			return nil, err
		}
		for _, k := range withKeyspaces(s) {
			if problem := k.GetError(); !printed[problem] {
				printed[problem] = true
				fmt.Fprintf(r.errOut, "Keyspace %s is retrying: %s\n", k.Keyspace, problem)
			}
		}
		time.Sleep(replicaPollInterval)
	}
}

func withKeyspaces(s *metastorepb.ReplicaStatusResponse) []*metastorepb.Replica {
	return append([]*metastorepb.Replica{s.GetReplica()}, s.GetKeyspaces()...)
}

// print prints the result of an RPC, or returns its error.
func (r replicaClient) print(s *metastorepb.ReplicaStatusResponse, err error) error {
	if err != nil {
		return err
	}
	if r.asJSON {
		return printJSON(r.out, withKeyspaces(s)...)
	}
	w := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "KEYSPACE\tPHASE\tREVISION\tLAG\tDETAILS") // w.Flush below reports any write error
	for _, k := range withKeyspaces(s) {
		lag := "-"
		if k.Source != nil {
			lag = (time.Duration(k.LagMillis) * time.Millisecond).Round(100 * time.Millisecond).String()
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\n", k.Keyspace, k.Phase.Name(), k.Revision, lag, k.Details())
	}
	return w.Flush()
}

// printPromotion is like print, but also fails unless the promotion has left all keyspaces promoted, and the named
// one writable. The table then shows which ones are.
func (r replicaClient) printPromotion(s *metastorepb.ReplicaStatusResponse, err error) error {
	if err := r.print(s, err); err != nil {
		return err
	}
	switch k := s.Replica; {
	case k.Phase != metastorepb.ReplicaPhase_REPLICA_PROMOTED:
		return fmt.Errorf("keyspace %s was not promoted: %s", k.Keyspace, cmp.Or(k.PromotionError, "the promotion was aborted"))
	case k.Fenced:
		return fmt.Errorf("keyspace %s is fenced, because another replica has taken over; if that is lost: "+
			"metastore replica unfence %s", k.Keyspace, r.adviceArgs)
	}
	var left []string
	for _, k := range s.Keyspaces {
		if k.Source != nil && len(k.Source.Endpoints) == 0 {
			left = append(left, k.Keyspace)
		}
	}
	if len(left) > 0 {
		return fmt.Errorf("these keyspaces were not promoted, unlike the others: %s", strings.Join(left, ", "))
	}
	return nil
}
