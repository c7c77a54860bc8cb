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

// lastStepFile begins the name of a file that a process stores before its last step. The process may
// store its manifest at any time from then on, so later ones do not remove its objects.
const lastStepFile = "completing"

// cleanTimeout limits how long the cleanup after a failed backup may take.
const cleanTimeout = 15 * time.Second

func (m *Manifest) lastStep() string { return path.Join(m.Name, m.attemptName(lastStepFile)) }

// removeEarlier removes what earlier processes have left. before lists the files that were there
// before the claim, and own is what the earlier claim proves about them. It keeps the objects of a
// process that has begun its last step. A process that begins it later finds the claim of this one,
// and gives way.
//
// Some storages return old lists, so it asks for the files by name. It asks for the manifest last,
// since a process stores that before it removes the file of its last step.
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

// takeBack removes the incomplete backup after a failure. A complete backup stays: another process of
// the same Job was faster. Everything stays if another process has taken over the claim, or if the
// storage may have the manifest, or may still get it.
//
// The claim is removed last: another cluster may use the name from then on. It stays if late
// requests could still change objects, since the next process takes other names only if it finds
// something.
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
			return fmt.Errorf("take back what was stored: %w", err)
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

// removeObjects deletes the chosen ones of a backup's files, and interrupted uploads of such files.
// files is sorted. The order is reversed so that a last-step file outlives the objects that it lists.
func removeObjects(ctx context.Context, s destination.Store, name string, files []string, chosen func(file string) bool) error {
	for _, file := range slices.Backward(files) {
		if chosen(file) {
			if err := s.Delete(ctx, path.Join(name, file)); err != nil {
				return err
			}
		}
	}
	return s.AbortUploads(ctx, name, func(file string) bool { return chosen(file + destination.PartInfix + "00000") }) // an upload counts as a part file
}
