package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// ownership is the proof of which files in the directory of a backup were written by MetaStore. The
// directory may also hold a user's files, and those are often called snapshot.db.
//
// The proof comes from the manifest and from markers, which are claims and last-step files. A marker is
// a text file:
//
//	CLUSTER ID     or "deleted ID"; ID is random and identifies the process
//	snapshot.db.zst
//	...            the reserved names, one per line
//
// Only an attempt that finds the directory empty reserves names. All others put their ID into the names
// of their files, so that they cannot collide with anything.
//
// A reservation covers incomplete uploads, but not a complete object: after a failed backup, a user may
// store a file of that name. So before such an object becomes visible, its attempt stores a receipt,
// a file named checksum-SHA256. A deletion, which has the manifest, adds lines NAME=SIZE to its marker.
type ownership struct {
	// marked reports that the directory has a manifest or a marker. Without one, nothing is ours.
	marked bool
	// reserved are the names without an attempt ID that the manifest or a marker lists.
	reserved []string
	// proven are the complete objects without an attempt ID that are ours, see prove.
	proven []string
}

// receiptPrefix sorts before all objects, so removeObjects deletes receipts last.
const receiptPrefix = "checksum-"

var (
	receiptPattern = regexp.MustCompile(`^` + receiptPrefix + `[0-9a-f]{64}$`)
	markerPattern  = regexp.MustCompile(`^(?:[0-9a-f]{1,16}|deleted) [A-Z2-7]{26}$`)
	claimPattern   = regexp.MustCompile(`^` + claimPrefix + `[0-9a-f]{1,16}$`)
	// objectPattern matches the files of an attempt other than its claim and the manifest.
	objectPattern = regexp.MustCompile(`^(?:snapshot\.db|keyspaces\.tar|completing)(?:-([A-Z2-7]{26}))?(?:\.zst)?(?:\.age)?$`)
	// partPattern matches the suffix that createPart adds, but not the short ones of split(1).
	partPattern = regexp.MustCompile(regexp.QuoteMeta(destination.PartInfix) + `[0-9]{5,}$`)
)

// legacyReserved are the names that a marker of an earlier version stands for, which has only the first
// line.
var legacyReserved = []string{
	snapshotFile, snapshotFile + ".zst", snapshotFile + ".age", snapshotFile + ".zst.age",
	keyspacesFile, keyspacesFile + ".zst", keyspacesFile + ".age", keyspacesFile + ".zst.age", lastStepFile,
}

// readOwnership reads the markers among the files of a backup. It also returns those that are claims.
func readOwnership(ctx context.Context, s destination.Store, name string, files []string) (own ownership, claims []string, err error) {
	for _, file := range files {
		isClaim := claimPattern.MatchString(file)
		if !isClaim && (!strings.HasPrefix(file, lastStepFile) || !objectPattern.MatchString(file)) {
			continue
		}
		content, err := readMarker(ctx, s, path.Join(name, file))
		if err != nil {
			return ownership{}, nil, err
		}
		if own.addMarker(content) && isClaim {
			claims = append(claims, file)
		}
	}
	return own, claims, nil
}

// readMarker returns the content of a marker, which is empty if the marker does not exist.
func readMarker(ctx context.Context, s destination.Store, name string) (string, error) {
	r, _, err := s.Open(ctx, name)
	if failure.ReasonOf(err) == failure.NotFound {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	b, err := io.ReadAll(io.LimitReader(r, maxManifestBytes))
	if err := errors.Join(err, r.Close()); err != nil {
		return "", failure.WithReason(failure.Failed, fmt.Errorf("read %s: %w", name, err))
	}
	return string(b), nil
}

// addMarker adds what a marker proves. It returns false if content is not that of a marker.
func (o *ownership) addMarker(content string) bool {
	first, names, hasNames := strings.Cut(content, "\n")
	if !markerPattern.MatchString(first) {
		return false
	}
	if hasNames {
		o.reserve(strings.Fields(names)...)
	} else {
		o.reserve(legacyReserved...)
	}
	return true
}

// reserve marks the directory, and adds the last elements of the given paths to the reserved names.
func (o *ownership) reserve(names ...string) {
	o.marked = true
	for _, name := range names {
		if file := path.Base(name); !slices.Contains(o.reserved, file) {
			o.reserved = append(o.reserved, file)
		}
	}
}

// prove finds the reserved objects among files that match a recorded size or a receipt.
func (o *ownership) prove(ctx context.Context, s destination.Store, name string, files []string) error {
	for _, file := range files {
		if _, ok := o.attemptOf(file); ok || !slices.Contains(o.reserved, file) {
			continue
		}
		r, size, err := s.Open(ctx, path.Join(name, file))
		if failure.ReasonOf(err) == failure.NotFound {
			continue
		}
		if err != nil {
			return err
		}
		ours := slices.Contains(o.reserved, sized(file, size))
		if !ours && slices.ContainsFunc(files, receiptPattern.MatchString) {
			content := newDigest(destination.NewSourceReader(ctx, r))
			_, err = io.Copy(io.Discard, content)
			ours = slices.Contains(files, receiptPrefix+content.hex())
		}
		if err := errors.Join(err, r.Close()); err != nil {
			return failure.WithReason(failure.Failed, fmt.Errorf("read %s: %w", file, err))
		}
		if ours {
			o.proven = append(o.proven, file)
		}
	}
	return nil
}

func sized(name string, sizeBytes int64) string { return fmt.Sprintf("%s=%d", name, sizeBytes) }

// marker returns the content of a marker that passes this proof on.
func (o *ownership) marker(owner, id string) string {
	return owner + " " + id + "\n" + strings.Join(o.reserved, "\n") + "\n"
}

// attemptOf returns the Attempt that wrote a file, complete or not. ok is false if the file is not
// provably ours, or if it is a claim or the manifest.
func (o *ownership) attemptOf(file string) (attempt string, ok bool) {
	complete := partPattern.ReplaceAllString(file, "")
	m := objectPattern.FindStringSubmatch(complete)
	if m == nil || !o.marked {
		return "", o.marked && receiptPattern.MatchString(complete)
	}
	if complete != file || file == lastStepFile {
		return m[1], m[1] != "" || slices.Contains(o.reserved, complete)
	}
	return m[1], m[1] != "" || slices.Contains(o.proven, file)
}

// owns reports whether a file is provably ours, other than a complete claim or manifest.
func (o *ownership) owns(file string) bool {
	if complete := partPattern.ReplaceAllString(file, ""); complete != file && (complete == manifestFile || claimPattern.MatchString(complete)) {
		return o.marked
	}
	_, ok := o.attemptOf(file)
	return ok
}
