package backup

import (
	"context"
	"fmt"
	"path"
	"slices"
	"time"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// commitMarkerFile is the base name of the commit marker, which a process writes just before its manifest.
// The manifest may arrive at any time after that, so later attempts do not delete that process's objects.
const lastStepFile = "completing"

// cleanTimeout limits how long the cleanup after a failed backup may take.
const cleanTimeout = 15 * time.Second

func (m *Manifest) lastStep() string { return path.Join(m.Name, m.attemptName(lastStepFile)) }

// deleteEarlierAttempts deletes the files left by earlier processes. before lists the files that existed
// before the name lock was written, and own is the ownership that the earlier lock proves. The objects of a
// process that has written its commit marker are kept. A process that writes its marker later sees this
// process's lock and aborts.
//
// Some object stores return stale listings, so the markers are read by name. The manifest is read last,
// because a process writes its manifest before it deletes its commit marker.
func (t *taker) removeEarlier(ctx context.Context, before []string, own ownership) error {
	if len(before) == 0 || !own.marked {
		return nil
	}
	if err := own.prove(ctx, t.to, t.o.Name, before); err != nil {
		return err
	}
	kept := map[string]bool{t.m.Attempt: true}
	for _, file := range before {
		attempt, ok := own.attemptOf(file)
		if _, known := kept[attempt]; !ok || known {
			continue
		}
		m := Manifest{Name: t.o.Name, Attempt: attempt}
		r, _, err := t.to.Open(ctx, m.lastStep())
		if err == nil {
			_ = r.Close() // nothing was read
		} else if failure.ReasonOf(err) != failure.NotFound {
			return err
		}
		kept[attempt] = err == nil
	}
	if _, err := t.existing(ctx); err != nil {
		return err
	}
	return removeObjects(ctx, t.to, t.o.Name, before, func(file string) bool {
		attempt, ok := own.attemptOf(file)
		return ok && !kept[attempt]
	})
}

// cleanUp deletes the incomplete backup after a failure. It keeps a complete backup, which another process of
// the same Job finished first. It deletes nothing if another process has taken over the name lock, or if the
// manifest upload may have succeeded or may still arrive.
//
// The name lock is deleted last, because another cluster may use the name from then on. The lock is kept if
// delayed requests could still modify objects, because the next process switches to different object names
// only if the directory is not empty.
func (t *taker) takeBack(ctx context.Context) error {
	if t.claimed == "" || t.unanswered {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanTimeout)
	defer cancel()
	if by, err := t.claimedBy(ctx); err != nil || by != "" && !t.mayGoOn(by) {
		return err
	}
	if t.stored {
		_, err := readManifest(ctx, t.to, t.o.Name, "")
		if failure.ReasonOf(err) == failure.NotFound {
			err = t.removeOwn(ctx)
		}
		if err != nil {
			return fmt.Errorf("clean up the incomplete backup: %w", err)
		}
	}
	if t.late {
		return nil
	}
	return t.unclaim(ctx)
}

func (t *taker) removeOwn(ctx context.Context) error {
	files, err := t.to.Files(ctx, t.o.Name)
	if err != nil {
		return err
	}
	own := ownership{proven: t.published}
	own.addMarker(t.process)
	return removeObjects(ctx, t.to, t.o.Name, files, func(file string) bool {
		attempt, ok := own.attemptOf(file)
		return ok && attempt == t.m.Attempt
	})
}

// deleteObjects deletes the files of a backup for which match returns true, and aborts their interrupted
// uploads. files must be sorted. It is processed in reverse, so that a commit marker outlives the objects
// that it lists.
func removeObjects(ctx context.Context, s destination.Store, name string, files []string, chosen func(file string) bool) error {
	for _, file := range slices.Backward(files) {
		if chosen(file) {
			if err := s.Delete(ctx, path.Join(name, file)); err != nil {
				return err
			}
		}
	}
	return s.AbortUploads(ctx, name, func(file string) bool { return chosen(file + destination.PartInfix + "00000") }) // match an interrupted upload like a part file
}
