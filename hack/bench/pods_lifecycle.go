package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// addMember adds a learner, and returns once it serves the last pods.
func (p *podsRun) addMember(ctx context.Context) (err error) {
	if p.loopbackBytesBefore, err = loopbackBytes(); err != nil {
		return err
	}
	m := p.server.newMember(p.dir, "added")
	add := func() error {
		r, err := pb.NewClusterClient(p.conns[0]).MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{m.peerURL}, IsLearner: true})
		p.learnerID = r.GetMember().GetID()
		return err
	}
	if err := retryWhileUnavailable(ctx, add); err != nil {
		return err
	}
	if err := p.server.launch(m, append(slices.Clone(p.members), m), "existing", p.Pin); err != nil {
		return err
	}
	p.members = append(p.members, m)
	conn, err := m.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	return retryWhileUnavailable(ctx, func() error {
		if err := m.exitError(); err != nil {
			return err
		}
		conn.ResetConnectBackoff()
		first := len(p.pods) - minPods
		r, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{
			Key: []byte(podPrefix + podName(first)), RangeEnd: prefixEnd(podPrefix), Revision: p.revision, Serializable: true,
		}, anyResponseSize)
		if err != nil {
			return err
		}
		if len(r.Kvs) != minPods {
			return fmt.Errorf("incorrect response: the new member has %d of the last %d pods", len(r.Kvs), minPods)
		}
		return verifyPods(p.pods, first, r.Kvs)
	})
}

// retryWhileUnavailable calls try until it fails with an error that waiting does not fix, or succeeds.
func retryWhileUnavailable(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, idleTimeout)
	defer cancel()
	for {
		err := try()
		if code := status.Code(err); ctx.Err() != nil || code != codes.Unavailable && code != codes.OutOfRange {
			return err
		}
		time.Sleep(10 * pollInterval)
	}
}

func (p *podsRun) recordAddedMember(name string, c phaseCost) error {
	after, err := loopbackBytes()
	p.add(name+", sent", (after-p.loopbackBytesBefore)/1e9, "GB")
	p.add(name+", its data directory", float64(diskUsageBytes(p.members[len(p.members)-1].dir))/1e9, "GB")
	return errors.Join(err, p.record(name, c))
}

// loopbackBytes returns the traffic of the loopback interface, including that of other processes.
func loopbackBytes() (n float64, err error) {
	text, err := os.ReadFile("/sys/class/net/lo/statistics/rx_bytes")
	if err == nil {
		_, err = fmt.Sscan(string(text), &n)
	}
	return n, err
}

// removeMember undoes addMember.
func (p *podsRun) removeMember(ctx context.Context) error {
	added := p.members[len(p.members)-1]
	p.members = p.members[:len(p.members)-1]
	stop([]*member{added})
	_, err := pb.NewClusterClient(p.conns[0]).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: p.learnerID})
	return errors.Join(err, os.RemoveAll(added.dir))
}

const backupName = "pods"

func (p *podsRun) backupDir() string { return filepath.Join(p.dir, "backups") }

func (p *podsRun) backUp(ctx context.Context) error {
	if err := os.Mkdir(p.backupDir(), 0o700); err != nil {
		return err
	}
	args := []string{"take", backupName, "--to=" + p.backupDir(), "--endpoints=" + p.members[0].clientURL}
	if t := p.server.tls; t != nil {
		args = append(args, t.clientFlags...)
	}
	return p.runBackupCommand(ctx, args...)
}

// destroy kills the members and removes their data.
func (p *podsRun) destroy(ctx context.Context) error {
	err := p.kill(ctx)
	for _, m := range p.members {
		err = errors.Join(err, os.RemoveAll(m.dir))
	}
	return err
}

// restore replaces the destroyed cluster with one member that is restored from the backup.
func (p *podsRun) restore(ctx context.Context) error {
	m := p.members[0]
	stop(p.members[1:])
	p.members = p.members[:1]
	err := p.runBackupCommand(ctx, "restore", backupName, "--from="+p.backupDir(), "--data-dir="+m.dir,
		"--name="+m.name, "--initial-advertise-peer-urls="+m.peerURL, "--storage-engine="+p.server.engine, clusterTokenFlag)
	if err != nil {
		return err
	}
	return p.restart(ctx)
}

// runBackupCommand runs "metastore backup", with the members' memory limit.
func (p *podsRun) runBackupCommand(ctx context.Context, args ...string) (err error) {
	argv, cgroupDir, err := p.server.limitMemory(append([]string{p.MetaStore, "backup"}, args...))
	if err != nil {
		return err
	}
	if cgroupDir != "" {
		defer func() { err = errors.Join(err, os.Remove(cgroupDir)) }()
	}
	cmd := command(ctx, p.Pin, loaderCore, argv)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(argv, " "), err, out)
	}
	p.lastCommand = cmd.ProcessState
	return nil
}

func (p *podsRun) recordBackupCommand(name string, c phaseCost) error {
	p.add(name+", CPU of the command", (p.lastCommand.UserTime() + p.lastCommand.SystemTime()).Seconds(), "s")
	p.add(name+", backup size", float64(diskUsageBytes(p.backupDir()))/1e9, "GB")
	return p.record(name, c)
}
