package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// hourOfChanges is the number of revisions that 500 writes per second produce in an hour.
	hourOfChanges = 500 * 3600
	// archiverCatchUpTime is how long the archiver gets to read the remaining changes. The archiver polls
	// once per second.
	archiverCatchUpTime = 2 * time.Second
	// archiverTrials is how many times each load runs on a pair of members, one of which has an archiver. The
	// median of the trials is reported.
	archiverTrials = 7
)

// measureChangeArchive measures the CPU overhead of "metastore backup follow" on a member, and the time to
// restore an hour of changes. etcd has no equivalent.
func measureChangeArchive(ctx context.Context, c *cluster) (figures []figure, err error) {
	if !c.server.hasKeyspaces {
		return nil, nil
	}
	if figures, err = c.restoreHour(ctx); err != nil {
		return nil, err
	}
	for _, load := range []struct {
		name, rate string
		follows    bool
	}{
		{"more with a follower, 10,000 puts a second", "10000", true},
		{"more with a follower, all that half a core takes", "0", true},
		{"the same without a follower, as a control", "0", false},
	} {
		var baselines, ratios []float64
		for i := range archiverTrials {
			micros, err := c.measurePutCPU(ctx, load.rate, i%2, load.follows)
			if err != nil {
				return nil, err
			}
			baselines = append(baselines, micros[1-i%2])
			ratios = append(ratios, micros[i%2]/micros[1-i%2])
		}
		figures = append(figures, figure{load.name, (median(ratios) - 1) * 100, "%"},
			figure{load.name + ", server CPU a put", median(baselines), "µs"})
	}
	return figures, nil
}

// measurePutCPU starts two single-member clusters and returns the CPU microseconds per put of each. If
// withArchiver is set, an archiver reads from the cluster at index archived.
//
// Both clusters are loaded concurrently. In sequential runs, the noise would exceed the archiver's overhead:
// the speed of a shared machine varies, and the archiver slows down the load generator that shares its core.
func (c *cluster) measurePutCPU(ctx context.Context, rate string, archived int, withArchiver bool) (micros [2]float64, err error) {
	var pair [2]*cluster
	for i := range pair {
		fresh := &cluster{settings: c.settings, server: c.server, dir: filepath.Join(c.dir, fmt.Sprint("fresh-", i))}
		fresh.members, err = c.server.start(ctx, 1, fresh.dir, c.Pin)
		defer func() {
			stop(fresh.members)
			err = errors.Join(err, os.RemoveAll(fresh.dir))
		}()
		if err != nil {
			return micros, err
		}
		pair[i] = fresh
	}
	put := func() error {
		var loaders sync.WaitGroup
		var errs [2]error
		for i, fresh := range pair {
			loaders.Go(func() {
				var r *report
				if r, errs[i] = fresh.put(ctx, "--rate="+rate); errs[i] == nil {
					micros[i] = r.Server.CPU
				}
			})
		}
		loaders.Wait()
		return errors.Join(errs[:]...)
	}
	if withArchiver {
		_, err = pair[archived].withArchiver(ctx, put)
	} else {
		err = put()
	}
	return micros, err
}

// restoreHour archives an hour's worth of changes, written as fast as possible, and measures the time to
// restore them.
func (c *cluster) restoreHour(ctx context.Context) ([]figure, error) {
	dir, err := c.withArchiver(ctx, func() error {
		_, err := c.put(ctx, fmt.Sprint("--count=", hourOfChanges), "--key-space=100000", "--duration=10m")
		time.Sleep(archiverCatchUpTime)
		return err
	})
	if err != nil {
		return nil, err
	}
	stop(c.members) // free their CPU time for the measurement
	engine := strings.TrimPrefix(c.server.name, "metastore ")
	start := time.Now()
	restore := []string{c.MetaStore, "backup", "restore", "changes", fmt.Sprint("--until-revision=", hourOfChanges), "--from=" + dir,
		"--storage-engine=" + engine, "--data-dir=" + filepath.Join(c.dir, "restored")}
	if out, err := command(ctx, c.Pin, serverCore, restore).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("restore an hour of changes: %w\n%s", err, out)
	}
	return []figure{{"restore of an hour of changes", time.Since(start).Seconds(), "s"}}, nil
}

// withArchiver archives the cluster's changes while do runs, and returns the new directory that holds the
// archive.
func (c *cluster) withArchiver(ctx context.Context, do func() error) (dir string, err error) {
	if dir, err = os.MkdirTemp(c.dir, "changes-"); err != nil {
		return "", err
	}
	archiver := &member{exited: make(chan struct{}), cmd: command(ctx, c.Pin, loaderCore,
		[]string{c.MetaStore, "backup", "follow", "changes", "--to=" + dir, "--endpoints=http://" + c.members[0].clientAddr})}
	if err := archiver.run(dir + ".log"); err != nil {
		return "", err
	}
	err = do()
	_ = archiver.cmd.Process.Signal(syscall.SIGTERM) // the process may already have exited
	<-archiver.exited
	if !archiver.cmd.ProcessState.Success() {
		text, readErr := os.ReadFile(dir + ".log")
		return "", errors.Join(err, readErr, fmt.Errorf("the archiver failed: %s", text))
	}
	// The archiver also exits successfully if it never reached a member, so verify the archive.
	verify := []string{c.MetaStore, "backup", "verify", "changes", "--from=" + dir}
	if out, verifyErr := command(ctx, c.Pin, loaderCore, verify).CombinedOutput(); verifyErr != nil {
		return "", errors.Join(err, fmt.Errorf("verify the change archive: %w\n%s", verifyErr, out))
	}
	return dir, err
}

// put runs the load generator's put scenario with additional flags.
func (c *cluster) put(ctx context.Context, flags ...string) (*report, error) {
	return c.load(ctx, c.members, append([]string{"bench", "put", "--in-flight=64", "--connections=8"}, flags...), c.dir)
}
