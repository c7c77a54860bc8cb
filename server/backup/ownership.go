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

// fileOwnership records which files in a backup's directory were written by MetaStore, and so may be deleted.
// The directory may also contain a user's files, which are often called snapshot.db too.
//
// The information comes from the manifest and from marker files, which are the name locks and commit markers.
// A marker file is text:
//
//	CLUSTER ID     or "deleted ID"; ID is random and identifies the process
//	snapshot.db.zst
//	...            the reserved names, one per line
//
// Only an attempt that finds the directory empty reserves names. Every other attempt includes its ID in its
// file names, so that they cannot collide with existing files.
//
// A reservation covers incomplete uploads but not a complete object, because a user may store a file with
// that name after a failed backup. Before such an object becomes visible, its attempt therefore writes a
// checksum file named checksum-SHA256. A deletion knows the sizes from the manifest, and adds NAME=SIZE lines
// to its marker file instead.
type ownership struct {
	// hasManifestOrMarker is true if the directory contains a manifest, a name lock or a commit marker.
	// Otherwise MetaStore owns none of its files.
	hasProof bool
	// reservedNames holds the file names without an attempt ID that the manifest, a name lock or a commit
	// marker lists.
	reserved []string
	// confirmedObjectNames lists the complete objects without an attempt ID that MetaStore is known to have
	// written; see confirmReservedObjects.
	proven []string
}

// checksumFilePrefix sorts before all object names, so that deleteMatchingObjects, which works in reverse
// order, deletes checksum files last.
const receiptPrefix = "checksum-"

var (
	receiptPattern = regexp.MustCompile(`^` + receiptPrefix + `[0-9a-f]{64}$`)
	markerPattern  = regexp.MustCompile(`^(?:[0-9a-f]{1,16}|deleted) [A-Z2-7]{26}$`)
	lockPattern    = regexp.MustCompile(`^` + lockPrefix + `[0-9a-f]{1,16}$`)
	// objectPattern matches the files of an attempt, other than its name lock and the manifest.
	objectPattern = regexp.MustCompile(`^(?:snapshot\.db|keyspaces\.tar|completing)(?:-([A-Z2-7]{26}))?(?:\.zst)?(?:\.age)?$`)
	// partPattern matches the suffix of a destination's temporary files, but not the shorter suffixes that
	// split(1) creates.
	partPattern = regexp.MustCompile(regexp.QuoteMeta(destination.PartInfix) + `[0-9]{5,}$`)
)

// legacyReservedNames lists the file names that a name lock or commit marker from an older version reserves
// implicitly. Those versions wrote only the first line of such a file.
var legacyReserved = []string{
	snapshotFile, snapshotFile + ".zst", snapshotFile + ".age", snapshotFile + ".zst.age",
	keyspacesFile, keyspacesFile + ".zst", keyspacesFile + ".age", keyspacesFile + ".zst.age", commitMarkerFile,
}

// readFileOwnership reads the name locks and commit markers among a backup's files. It also returns the file
// names of the name locks.
func readOwnership(ctx context.Context, s destination.Store, name string, files []string) (own ownership, locks []string, err error) {
	for _, file := range files {
		isLock := lockPattern.MatchString(file)
		if !isLock && (!strings.HasPrefix(file, commitMarkerFile) || !objectPattern.MatchString(file)) {
			continue
		}
		content, err := readMarker(ctx, s, path.Join(name, file))
		if err != nil {
			return ownership{}, nil, err
		}
		if own.addMarker(content) && isLock {
			locks = append(locks, file)
		}
	}
	return own, locks, nil
}

// readMarkerFile returns the content of a name lock or commit marker, or "" if the file does not exist.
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

// addNamesFromMarkerFile adds the file names that a name lock or commit marker reserves. It returns false if
// content is malformed.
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

// reserveNames sets hasManifestOrMarker and adds the base names of the given paths to reservedNames.
func (o *ownership) reserve(names ...string) {
	o.hasProof = true
	for _, name := range names {
		if file := path.Base(name); !slices.Contains(o.reserved, file) {
			o.reserved = append(o.reserved, file)
		}
	}
}

// confirmReservedObjects adds to confirmedObjectNames the files with a reserved name whose size or SHA-256
// matches what MetaStore recorded for them.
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
		ours := slices.Contains(o.reserved, sizeEntry(file, size))
		if !ours && slices.ContainsFunc(files, receiptPattern.MatchString) {
			content := newDigestReader(destination.NewSourceReader(ctx, r))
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

func sizeEntry(name string, sizeBytes int64) string { return fmt.Sprintf("%s=%d", name, sizeBytes) }

// buildMarkerContent returns the content of a new name lock or commit marker that carries over reservedNames.
func (o *ownership) marker(owner, id string) string {
	return owner + " " + id + "\n" + strings.Join(o.reserved, "\n") + "\n"
}

// attemptIDForFile returns the ID of the backup attempt that wrote a complete or partial file. ok is false
// for a name lock, the manifest, and any file that may belong to the user.
func (o *ownership) attemptOf(file string) (attempt string, ok bool) {
	complete := partPattern.ReplaceAllString(file, "")
	m := objectPattern.FindStringSubmatch(complete)
	if m == nil || !o.hasProof {
		return "", o.hasProof && receiptPattern.MatchString(complete)
	}
	if complete != file || file == commitMarkerFile {
		return m[1], m[1] != "" || slices.Contains(o.reserved, complete)
	}
	return m[1], m[1] != "" || slices.Contains(o.proven, file)
}

// ownsFile reports whether a file is known to have been written by MetaStore. It returns false for a complete
// name lock or manifest, which the caller deletes last.
func (o *ownership) owns(file string) bool {
	if complete := partPattern.ReplaceAllString(file, ""); complete != file && (complete == manifestFile || lockPattern.MatchString(complete)) {
		return o.hasProof
	}
	_, ok := o.attemptOf(file)
	return ok
}
