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
// The information comes from the manifest and from two kinds of marker files: name locks, which reserve the
// backup's name, and commit markers, which announce the manifest. A marker file is text:
//
//	CLUSTER ID     or "deleted ID"; ID is random and identifies the process
//	snapshot.db.zst
//	...            the reserved file names, one per line
//
// Only a backup attempt that finds the directory empty reserves file names. Every other attempt includes its
// random ID in its file names, so that they cannot collide with existing files.
//
// A reserved name proves ownership of an incomplete upload, but not of a complete object, because a user may
// store a file with that name after a failed backup. Before such an object becomes visible, the attempt
// therefore also writes a file named checksum-SHA256. Deleting a complete backup needs no such file: it takes
// the sizes from the manifest, and adds NAME=SIZE lines to its marker file.
type fileOwnership struct {
	// hasManifestOrMarker is true if the directory contains a manifest, a name lock or a commit marker.
	// Otherwise MetaStore owns none of its files.
	hasManifestOrMarker bool
	// reservedNames holds the file names that the manifest or a marker file lists as reserved for the backup.
	// Names with a random attempt ID are unique and need no reservation.
	reservedNames []string
	// confirmedObjectNames lists the complete objects with a reserved name that are proven to be MetaStore's
	// rather than a user's; see confirmReservedObjects.
	confirmedObjectNames []string
}

// checksumFilePrefix sorts before all object names, so that deleteMatchingObjects, which works in reverse
// order, deletes checksum files last.
const checksumFilePrefix = "checksum-"

var (
	checksumFilePattern    = regexp.MustCompile(`^` + checksumFilePrefix + `[0-9a-f]{64}$`)
	markerFirstLinePattern = regexp.MustCompile(`^(?:[0-9a-f]{1,16}|deleted) [A-Z2-7]{26}$`)
	nameLockFilePattern    = regexp.MustCompile(`^` + nameLockFilePrefix + `[0-9a-f]{1,16}$`)
	// attemptFilePattern matches the snapshot, the keyspace tar file and the commit marker of a backup. It
	// captures the attempt ID in the file name, if there is one.
	attemptFilePattern = regexp.MustCompile(`^(?:snapshot\.db|keyspaces\.tar|completing)(?:-([A-Z2-7]{26}))?(?:\.zst)?(?:\.age)?$`)
	// tempFileSuffixPattern matches the ".part-DIGITS" suffix of a destination's temporary files. It requires
	// five digits, so that it does not match the files that a user created with split(1).
	tempFileSuffixPattern = regexp.MustCompile(regexp.QuoteMeta(destination.TempFileInfix) + `[0-9]{5,}$`)
)

// legacyReservedNames lists the file names that are assumed to be reserved by a marker file (a name lock or
// commit marker) from an older version. Those versions did not list the reserved names in the file.
var legacyReservedNames = []string{
	snapshotFile, snapshotFile + ".zst", snapshotFile + ".age", snapshotFile + ".zst.age",
	keyspacesFile, keyspacesFile + ".zst", keyspacesFile + ".age", keyspacesFile + ".zst.age", commitMarkerFile,
}

// readFileOwnership determines which of a backup's files MetaStore wrote, by reading the marker files (name
// locks and commit markers) among them. It also returns the file names of the name locks.
func readFileOwnership(ctx context.Context, s destination.Store, name string, files []string) (own fileOwnership, locks []string, err error) {
	for _, file := range files {
		isLock := nameLockFilePattern.MatchString(file)
		if !isLock && (!strings.HasPrefix(file, commitMarkerFile) || !attemptFilePattern.MatchString(file)) {
			continue
		}
		content, err := readMarkerFile(ctx, s, path.Join(name, file))
		if err != nil {
			return fileOwnership{}, nil, err
		}
		if own.addNamesFromMarkerFile(content) && isLock {
			locks = append(locks, file)
		}
	}
	return own, locks, nil
}

// readMarkerFile returns the content of a name lock or commit marker, or "" if the file does not exist.
func readMarkerFile(ctx context.Context, s destination.Store, name string) (string, error) {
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
func (o *fileOwnership) addNamesFromMarkerFile(content string) bool {
	first, names, hasNames := strings.Cut(content, "\n")
	if !markerFirstLinePattern.MatchString(first) {
		return false
	}
	if hasNames {
		o.reserveNames(strings.Fields(names)...)
	} else {
		o.reserveNames(legacyReservedNames...)
	}
	return true
}

// reserveNames records the base names of the given paths as reserved for the backup, and notes that the
// directory has a manifest or marker file.
func (o *fileOwnership) reserveNames(names ...string) {
	o.hasManifestOrMarker = true
	for _, name := range names {
		if file := path.Base(name); !slices.Contains(o.reservedNames, file) {
			o.reservedNames = append(o.reservedNames, file)
		}
	}
}

// confirmReservedObjects checks each file with a reserved name against the size or SHA-256 that MetaStore
// recorded for it, and adds the matching ones to confirmedObjectNames.
func (o *fileOwnership) confirmReservedObjects(ctx context.Context, s destination.Store, name string, files []string) error {
	for _, file := range files {
		if _, ok := o.attemptIDForFile(file); ok || !slices.Contains(o.reservedNames, file) {
			continue
		}
		r, size, err := s.Open(ctx, path.Join(name, file))
		if failure.ReasonOf(err) == failure.NotFound {
			continue
		}
		if err != nil {
			return err
		}
		ours := slices.Contains(o.reservedNames, formatNameSizeLine(file, size))
		if !ours && slices.ContainsFunc(files, checksumFilePattern.MatchString) {
			content := newDigestReader(destination.NewErrRecordingReader(ctx, r))
			_, err = io.Copy(io.Discard, content)
			ours = slices.Contains(files, checksumFilePrefix+content.sha256Hex())
		}
		if err := errors.Join(err, r.Close()); err != nil {
			return failure.WithReason(failure.Failed, fmt.Errorf("read %s: %w", file, err))
		}
		if ours {
			o.confirmedObjectNames = append(o.confirmedObjectNames, file)
		}
	}
	return nil
}

func formatNameSizeLine(name string, sizeBytes int64) string {
	return fmt.Sprintf("%s=%d", name, sizeBytes)
}

// buildMarkerContent returns the content of a new marker file (a name lock or commit marker) that lists all
// file names reserved so far.
func (o *fileOwnership) buildMarkerContent(owner, id string) string {
	return owner + " " + id + "\n" + strings.Join(o.reservedNames, "\n") + "\n"
}

// attemptIDForFile returns the ID of the backup attempt that wrote a complete or partial file. ok is false
// for a name lock, the manifest, and any file that may belong to the user.
func (o *fileOwnership) attemptIDForFile(file string) (attempt string, ok bool) {
	complete := tempFileSuffixPattern.ReplaceAllString(file, "")
	m := attemptFilePattern.FindStringSubmatch(complete)
	if m == nil || !o.hasManifestOrMarker {
		return "", o.hasManifestOrMarker && checksumFilePattern.MatchString(complete)
	}
	if complete != file || file == commitMarkerFile {
		return m[1], m[1] != "" || slices.Contains(o.reservedNames, complete)
	}
	return m[1], m[1] != "" || slices.Contains(o.confirmedObjectNames, file)
}

// ownsFile reports whether a file is known to have been written by MetaStore. It returns false for the
// manifest and the lock files, which the caller deletes separately at the end, but true for their temporary
// files.
func (o *fileOwnership) ownsFile(file string) bool {
	if complete := tempFileSuffixPattern.ReplaceAllString(file, ""); complete != file && (complete == manifestFile || nameLockFilePattern.MatchString(complete)) {
		return o.hasManifestOrMarker
	}
	_, ok := o.attemptIDForFile(file)
	return ok
}
