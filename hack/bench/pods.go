package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// podsWorkload simulates a Kubernetes cluster of a chosen size. This command generates the load itself,
	// because the client's record of all objects must outlive restarts of the servers.
	podsWorkload = "kubernetes-pods"
	minPods      = 100
	// Members are idle once each uses less than idleUtilization of a core, on average, for idleWindow.
	// The window is longer than the second after which an idle MetaStore member flushes its memtables, so that
	// the flush and the RocksDB compactions that it triggers count toward the phase that caused them.
	idleUtilization = 0.02
	idleWindow      = 1500 * time.Millisecond
	idleTimeout     = time.Hour
)

// podsRun is one run of podsWorkload.
type podsRun struct {
	*apiServer
	*cluster
	report report
	// These fields pass the details of a phase to the function that records it, or to a later phase.
	learnerID           uint64
	loopbackBytesBefore float64
	lastCommand         *os.ProcessState
}

// phaseCost is the cost of a phase. cpuSeconds is the members' total, and includes the background work after
// the last response. wallSeconds ends with the last response. settledSeconds ends with the background work,
// and has a resolution of idleWindow.
type phaseCost struct{ cpuSeconds, wallSeconds, settledSeconds, clientCPUSeconds float64 }

// measurePods runs all phases of podsWorkload. The report's totals are those of the second round of churn.
func measurePods(ctx context.Context, c *cluster) (*report, error) {
	values := compressibleCorpus
	if c.Incompressible {
		values = incompressibleCorpus
	}
	p := &podsRun{apiServer: newAPIServer(c.Pods, values()), cluster: c}
	defer p.close()
	if err := p.connect(p.members); err != nil {
		return nil, err
	}
	for _, phase := range p.phases() {
		if err := p.runPhase(ctx, phase); err != nil {
			return nil, fmt.Errorf("%s: %w", phase.name, err)
		}
		if phase.name == p.LastPhase {
			break
		}
	}
	return &p.report, nil
}

// lastPhases are the phases after which a run can stop early.
var lastPhases = []string{"churn", "RangeStream", "compaction of ten rows", "add a member", "restore a snapshot and start"}

// optionalPhases names the groups of phases that a run can skip.
var optionalPhases = []string{"lists", "compactions", "restarts", "add-member", "add-member-latency", "snapshot", "backup"}

type phase struct {
	name   string
	do     func(context.Context) error          // nil for a skipped phase
	record func(name string, c phaseCost) error // nil for a phase that only prepares the next one
}

func (p *podsRun) phases() []phase {
	// Like kube-apiserver, the run compacts to the revision at which the previous round of churn ended.
	var previous int64
	churn := func(ctx context.Context) error { previous = p.revision; return p.churn(ctx) }
	compact := func(ctx context.Context) error { return p.compact(ctx, previous, true) }
	verify := func(ctx context.Context) error {
		return errors.Join(p.page(ctx, p.Pods-minPods, minPods, 0), p.updatePeakRSS())
	}
	// A skipped phase keeps its name, because it can be the last phase.
	optional := func(group string, phases []phase) []phase {
		unsupported := group == "backup" && p.server.engine == ""
		if slices.Contains(p.Skip, group) || unsupported {
			for i := range phases {
				phases[i].do = nil
			}
		}
		return phases
	}
	return slices.Concat([]phase{
		{"fill", p.fill, p.recordWrites},
		{"node leases", p.renewAll, p.recordWrites},
		{"first round of churn", churn, nil},
		{"first compaction", compact, nil},
		{"churn", churn, p.recordTotals},
	}, optional("lists", []phase{
		{"first scrub", p.awaitFirstScrub, nil},
		{"list in pages of 500", func(ctx context.Context) error { return p.list(ctx, 500) }, p.record},
		{largePagePhase, func(ctx context.Context) error { return p.page(ctx, 0, 10_000, 0) }, p.record},
		{"RangeStream", p.stream, p.record},
	}), optional("compactions", []phase{
		{"compaction after churn", compact, p.recordSettled},
		{"compaction of ten rows", func(ctx context.Context) error { return p.compact(ctx, previous+10, true) }, p.recordSettled},
	}), optional("restarts", []phase{
		{"kill", p.kill, nil},
		{"restart after kill -9", p.restart, p.recordSettled},
		{"last round of churn", churn, nil},
		{"kill during a compaction", func(ctx context.Context) error {
			return errors.Join(p.compact(ctx, previous, false), p.kill(ctx))
		}, nil},
		{"restart after kill -9 during a compaction", p.restart, p.recordSettled},
		{"verify after the restarts", verify, nil},
	}), optional("add-member", []phase{
		{"add a member", p.addMember, p.recordAddedMember},
		{"remove the member", p.removeMember, nil},
	}), optional("add-member-latency", []phase{
		{"add a member during writes", p.addMemberDuringWrites, p.recordAddedMemberLatency},
		{"remove the member", p.removeMember, nil},
	}), optional("snapshot", []phase{
		{"save a snapshot", p.saveSnapshot, p.recordSavedSnapshot},
		{"destroy the cluster", p.destroy, nil},
		{"restore a snapshot and start", p.restoreSnapshot, p.recordRestoredSnapshot},
		{"verify after the restore", verify, nil},
	}), optional("backup", []phase{ // last, because etcd's figures must be a prefix of MetaStore's
		{"backup", p.backUp, p.recordBackupCommand},
		{"destroy the cluster", p.destroy, nil},
		{"restore and start", p.restoreBackup, p.recordBackupCommand},
		{"verify after the restore", verify, nil},
	}))
}

func (p *podsRun) runPhase(ctx context.Context, phase phase) error {
	if phase.do == nil {
		return nil
	}
	cost, refusal := p.measure(ctx, phase.do)
	isExpected := phase.name == largePagePhase && status.Code(refusal) == codes.ResourceExhausted
	if refusal != nil && !isExpected {
		return refusal
	}
	if phase.record == nil {
		return nil
	}
	first := len(p.report.Figures)
	err := phase.record(phase.name, cost)
	// A large run takes a long time, so its results are also printed as they arrive.
	for _, f := range p.report.Figures[first:] {
		text := fmt.Sprintf("%.4g %s", f.Value, f.Unit)
		if refusal != nil {
			p.report.Refused = append(p.report.Refused, f.Name)
			text = "refused: " + refusal.Error()
		}
		fmt.Fprintf(os.Stderr, "  %s: %s\n", f.Name, text)
	}
	return err
}

// largePagePhase is the only phase that a server may refuse.
const largePagePhase = "one page of 10,000"

// measure runs a phase and waits until the members are idle, so that a server gains nothing by deferring work.
func (p *podsRun) measure(ctx context.Context, do func(context.Context) error) (c phaseCost, err error) {
	before, err1 := p.cpuSeconds()
	clientBefore, err2 := processCPUSeconds(os.Getpid())
	start := time.Now()
	if err := errors.Join(err1, err2, do(ctx)); err != nil {
		return c, err
	}
	c.wallSeconds = time.Since(start).Seconds()
	clientAfter, err1 := processCPUSeconds(os.Getpid())
	after, err2 := p.waitIdle(ctx)
	c.settledSeconds = (time.Since(start) - idleWindow).Seconds()
	c.cpuSeconds = after - before
	c.clientCPUSeconds = clientAfter - clientBefore
	return c, errors.Join(err1, err2)
}

// waitIdle returns the members' CPU time once they are idle.
func (p *podsRun) waitIdle(ctx context.Context) (float64, error) {
	if p.conns == nil {
		return 0, nil // the members were killed
	}
	ctx, cancel := context.WithTimeout(ctx, idleTimeout)
	defer cancel()
	for {
		before, err1 := p.cpuSeconds()
		time.Sleep(idleWindow)
		after, err2 := p.cpuSeconds()
		if err := errors.Join(err1, err2, ctx.Err()); err != nil {
			return 0, fmt.Errorf("wait until the members are idle: %w", err)
		}
		if after-before < idleUtilization*idleWindow.Seconds()*float64(len(p.members)) {
			return after, nil
		}
	}
}

// cpuSeconds returns the total CPU time of the members that have not been killed.
func (p *podsRun) cpuSeconds() (sum float64, err error) {
	if p.conns == nil {
		return 0, nil
	}
	for _, m := range p.members {
		seconds, err := processCPUSeconds(m.cmd.Process.Pid)
		if err != nil {
			return 0, err
		}
		sum += seconds
	}
	return sum, nil
}

// processCPUSeconds reads a process's CPU clock, because the 10 ms resolution of /proc is too coarse for short
// phases. The clock ID is the one that clock_getcpuclockid(3) returns on Linux.
func processCPUSeconds(pid int) (float64, error) {
	var t unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &t); err != nil {
		return 0, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()).Seconds(), nil
}

// kill sends SIGKILL to all members, and closes the connections to them.
func (p *podsRun) kill(context.Context) error {
	err := p.updatePeakRSS()
	for _, m := range p.members {
		err = errors.Join(err, m.cmd.Process.Kill())
	}
	for _, m := range p.members {
		<-m.exited
	}
	p.close()
	return err
}

// restart starts the killed members, and reads one pod.
func (p *podsRun) restart(ctx context.Context) error {
	if _, _, err := restartMembers(ctx, p.members); err != nil {
		return err
	}
	if err := p.connect(p.members); err != nil {
		return err
	}
	r, err := pb.NewKVClient(p.conns[0]).Range(ctx, &pb.RangeRequest{Key: []byte(podPrefix + podName(0))})
	if err != nil {
		return err
	}
	if len(r.Kvs) != 1 || r.Header.GetRevision() != p.revision {
		return fmt.Errorf("incorrect response: %d keys at revision %d, want 1 at %d", len(r.Kvs), r.Header.GetRevision(), p.revision)
	}
	return p.verifyPods(p.pods, 0, r.Kvs)
}

// updatePeakRSS raises the report's peak RSS to that of the largest running member.
func (p *podsRun) updatePeakRSS() error {
	for _, m := range p.members {
		kibibytes, err := m.procValue("status", "VmHWM")
		if err != nil {
			return err
		}
		p.report.Server.RSSPeakBytes = max(p.report.Server.RSSPeakBytes, kibibytes*1024)
	}
	return nil
}

func (p *podsRun) add(name string, value float64, unit string) {
	p.report.Figures = append(p.report.Figures, figure{name, value, unit})
}

func (p *podsRun) record(name string, c phaseCost) error {
	p.add(name+", CPU", c.cpuSeconds, "s")
	p.add(name+", wall", c.wallSeconds, "s")
	return p.updatePeakRSS()
}

func (p *podsRun) recordSettled(name string, c phaseCost) error {
	p.add(name+", wall until idle", c.settledSeconds, "s")
	return p.record(name, c)
}

func (p *podsRun) recordWrites(name string, c phaseCost) error {
	p.add(name+", CPU per write", c.cpuSeconds*1e6/float64(p.latencyMicros.TotalCount()), "µs")
	p.add(name+", maximum write latency", float64(p.latencyMicros.Max())/1000, "ms")
	var sizeBytes int64
	for _, m := range p.members {
		sizeBytes += diskUsageBytes(m.dir)
	}
	p.add(name+", data directories", float64(sizeBytes)/1e9, "GB")
	return p.record(name, c)
}

func (p *podsRun) recordTotals(name string, c phaseCost) error {
	p.setTotals(p.latencyMicros.TotalCount(), c)
	return p.recordWrites(name, c)
}

func (p *podsRun) setTotals(writes int64, c phaseCost) {
	r := &p.report
	r.Total.Operations = writes
	r.Total.PerSecond = float64(writes) / c.wallSeconds
	r.Total.P50 = float64(p.latencyMicros.ValueAtQuantile(50))
	r.Total.P99 = float64(p.latencyMicros.ValueAtQuantile(99))
	r.Server.CPU = c.cpuSeconds * 1e6 / float64(writes)
	r.ClientCPU = c.clientCPUSeconds * 1e6 / float64(writes)
}
