package bench

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// interferenceScenarios returns the scenarios that measure how a background task affects write latency. They
// write without the task for the first half of the run, and concurrently with it for the second half.
func besideScenarios() []Scenario {
	return []Scenario{
		{
			Name: "watch-lag", Short: "Measure write latency with and without a watcher that repeatedly catches up from far behind",
			flags: func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.lagFlags} },
			make:  func(r *run) scenario { return &lag{r: r} },
		},
		{
			Name: "snapshot", Short: "Measure write latency with and without continuous snapshots",
			make: func(r *run) scenario { return &snapshots{r: r} },
		},
	}
}

// The kinds of writes that measureInterference records separately.
const (
	kindBeside = iota
	kindAlone
)

var besideKinds = []string{"put beside", "put alone"}

// measureInterference first measures writes alone, and then while background runs. It stops background by
// closing quit.
func (r *run) beside(ctx context.Context, rec *recorder, name string, other func(quit chan struct{}) error) ([]Figure, error) {
	half := func(kind int) error {
		l := r.timed(besidePuts{puts{r}, kind}, rec)
		l.limit = (r.c.Count + 1) / 2
		l.deadline = time.Now().Add(r.c.Duration / 2)
		return r.drive(ctx, l, r.c.InFlight)
	}
	if err := half(kindAlone); err != nil {
		return nil, err
	}
	quit := make(chan struct{})
	ended := make(chan error, 1)
	go func() { ended <- other(quit) }()
	err := half(kindBeside)
	close(quit)
	err = errors.Join(err, <-ended)
	rec.tick()
	p99, longest := rec.at(kindBeside, 99), rec.at(kindBeside, 100)
	return []Figure{
		{"p99 beside " + name + ", to p99 alone", p99 / max(1, rec.at(kindAlone, 99)), "times"},
		{"longest put beside " + name, longest / 1000, "ms"},
		{"longest put alone", rec.at(kindAlone, 100) / 1000, "ms"},
	}, err
}

// taggedPuts is the put workload, with its latencies recorded under the given kind.
type besidePuts struct {
	puts
	kind int
}

func (p besidePuts) next(s *slot) bool {
	s.kind = p.kind
	return p.puts.next(s)
}

// snapshotScenario streams snapshots continuously during the writes. It completes at least one.
type snapshots struct {
	r     *run
	whole int
	bytes int64
}

func (n *snapshots) kinds() ([]string, int) { return besideKinds, len(besideKinds) }

func (n *snapshots) close() {}

func (n *snapshots) prepare(ctx context.Context, _ *recorder) error {
	return n.r.fill(ctx, n.r.c.KeySpace)
}

func (n *snapshots) measure(ctx context.Context, rec *recorder) ([]Figure, error) {
	var took time.Duration
	shown, err := n.r.beside(ctx, rec, "snapshots", func(quit chan struct{}) error {
		began := time.Now()
		defer func() { took = time.Since(began) }()
		for {
			if err := n.take(ctx); err != nil {
				return err
			}
			select {
			case <-quit:
				return nil
			default:
			}
		}
	})
	return append(shown,
		Figure{"snapshots", float64(n.whole), ""},
		Figure{"of them", float64(n.bytes) / 1e6 / max(took.Seconds(), 1e-6), "MB a second"}), err
}

// readSnapshot reads one whole snapshot and verifies the SHA-256 checksum at its end.
func (n *snapshots) take(ctx context.Context) error {
	st, err := n.r.clients[0].open(ctx, pb.Maintenance_Snapshot_FullMethodName)
	if err != nil {
		return err
	}
	defer st.Close()
	if err := errors.Join(st.Send(&pb.SnapshotRequest{}), st.CloseSend()); err != nil {
		return err
	}
	sum := sha256.New()
	var last []byte // the last sha256.Size bytes received, which have not been hashed yet
	for {
		var part pb.SnapshotResponse
		if err := st.Receive(&part); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
		n.bytes += int64(len(part.Blob))
		last = append(last, part.Blob...)
		whole := max(0, len(last)-sha256.Size)
		sum.Write(last[:whole])
		last = append(last[:0], last[whole:]...)
	}
	n.whole++
	return sameBytes("the snapshot checksum", last, sum.Sum(nil))
}

// watchLagScenario measures how a watcher that is far behind affects writes.
type lag struct {
	r *run
	// fromRev is the watcher's start revision, and toRev is the last revision written before the measurement.
	from, to int64
	rounds   int
	events   int64
}

func (g *lag) kinds() ([]string, int) { return besideKinds, len(besideKinds) }

func (g *lag) close() {}

func (g *lag) prepare(ctx context.Context, _ *recorder) error {
	c := g.r.c
	if c.Behind < 1 {
		return refused("behind", c.Behind, "at least 1")
	}
	var before, after pb.RangeResponse
	one := &pb.RangeRequest{Key: g.r.data.prefix}
	l := &loop{load: puts{g.r}, errors: &g.r.errors, limit: int64(c.Behind)}
	err := errors.Join(g.r.clients[0].Invoke(ctx, pb.KV_Range_FullMethodName, one, &before),
		g.r.drive(ctx, l, max(fillSlots, c.InFlight)),
		g.r.clients[0].Invoke(ctx, pb.KV_Range_FullMethodName, one, &after))
	g.from, g.to = before.Header.GetRevision()+1, after.Header.GetRevision()
	if err == nil && g.to-g.from+1 != int64(c.Behind) {
		return wrongReply("%d writes created %d revisions; is another client writing?", c.Behind, g.to-g.from+1)
	}
	return err
}

func (g *lag) measure(ctx context.Context, rec *recorder) ([]Figure, error) {
	var took time.Duration
	shown, err := g.r.beside(ctx, rec, "a watcher behind", func(quit chan struct{}) error {
		began := time.Now()
		defer func() { took = time.Since(began) }()
		return g.replay(ctx, quit)
	})
	return append(shown,
		Figure{"events replayed", float64(g.events) / max(took.Seconds(), 1e-6), "a second"},
		Figure{"whole replays", float64(g.rounds), ""}), err
}

// replay repeatedly watches from fromRev until the watcher reaches toRev. It stops when quit is closed.
func (g *lag) replay(ctx context.Context, quit chan struct{}) error {
	for {
		w := newWatches(g.r)
		caughtUp := make(chan struct{})
		w.seen = func(_ *watcher, e *mvccpb.Event) error {
			if e.Kv.ModRevision == g.to {
				close(caughtUp)
			}
			return nil
		}
		one := &watcher{consecutive: true, last: g.from - 1, request: &pb.WatchCreateRequest{
			Key: g.r.data.prefix, RangeEnd: g.r.data.end(), StartRevision: g.from,
		}}
		if err := w.stream(ctx, []*watcher{one}); err != nil {
			w.close()
			return err
		}
		again := g.follow(w, caughtUp, quit)
		w.close()
		g.events += w.count()
		if !again {
			return nil
		}
	}
}

// waitForCatchUp waits until the watcher has caught up or quit is closed, and reports whether to start
// another round. It ignores quit in the first round, so that at least one replay completes.
func (g *lag) follow(w *watches, caughtUp, quit chan struct{}) bool {
	if g.rounds == 0 {
		quit = nil
	}
	timeout := time.NewTimer(g.r.c.Timeout)
	defer timeout.Stop()
	for before := int64(0); ; {
		select {
		case <-caughtUp:
			g.rounds++
			return true
		case <-quit:
			return false
		case <-w.failed:
			return false
		case <-timeout.C:
			if w.count() == before {
				w.fail(fmt.Errorf("the lagging watcher received no event within %v", g.r.c.Timeout))
				return false
			}
			before = w.count()
			timeout.Reset(g.r.c.Timeout)
		}
	}
}
