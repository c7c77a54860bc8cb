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

// backupFileInventory records which files in a backup's directory were written by MetaStore, and so may be deleted.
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
type backupFileInventory struct {
	// hasManifestOrMarker is true if the directory contains a manifest, a lock file or a commit marker file.
	// If it is false, none of the directory's files is treated as part of a backup.
	hasManifestOrMarker bool
	// reservedFileNames holds the file names that belong to the backup according to its manifest or lock
	// files. It omits names that contain a random attempt ID, because those cannot collide with a user's
	// files.
	reservedFileNames []string
	// verifiedOwnedFiles lists the files whose size or SHA-256 shows that MetaStore wrote them, rather than a
	// user who chose the same file name.
	verifiedOwnedFiles []string
}

// checksumFilePrefix starts the name of a file that records an object's SHA-256. The prefix sorts before all
// object names, so deleteMatchingObjects, which deletes in reverse order, removes these files last.
const checksumFilePrefix = "checksum-"

var (
	checksumFilePattern    = regexp.MustCompile(`^` + checksumFilePrefix + `[0-9a-f]{64}$`)
	markerFirstLinePattern = regexp.MustCompile(`^(?:[0-9a-f]{1,16}|deleted) [A-Z2-7]{26}$`)
	nameLockFilePattern    = regexp.MustCompile(`^` + nameLockFilePrefix + `[0-9a-f]{1,16}$`)
	// backupFileNamePattern matches the snapshot, the keyspace tar file and the commit marker of a backup. It
	// captures the attempt ID in the file name, if there is one.
	backupFileNamePattern = regexp.MustCompile(`^(?:snapshot\.db|keyspaces\.tar|completing)(?:-([A-Z2-7]{26}))?(?:\.zst)?(?:\.age)?$`)
	// tempFileSuffixPattern matches the ".part-DIGITS" suffix of a destination's temporary files. It requires
	// five digits, so that it does not match the files that a user created with split(1).
	tempFileSuffixPattern = regexp.MustCompile(regexp.QuoteMeta(destination.TempFileInfix) + `[0-9]{5,}$`)
)

// legacyReservedFileNames lists the file names that older MetaStore versions used for a backup. It is the
// fallback for lock files and commit markers written by those versions, which do not list the backup's files.
var legacyReservedFileNames = []string{
	snapshotFile, snapshotFile + ".zst", snapshotFile + ".age", snapshotFile + ".zst.age",
	keyspacesFile, keyspacesFile + ".zst", keyspacesFile + ".age", keyspacesFile + ".zst.age", commitMarkerFile,
}

// readBackupFileInventory determines which files in a backup's directory MetaStore wrote, by reading the lock
// files and commit markers that list them. It also returns the names of the lock files.
func readBackupFileInventory(
	ctx context.Context, s destination.Store, name string, files []string,
) (own backupFileInventory, locks []string, err error) {
	for _, file := range files {
		isLock := nameLockFilePattern.MatchString(file)
		isCommitMarker := strings.HasPrefix(file, commitMarkerFile) && backupFileNamePattern.MatchString(file)
		if !isLock && !isCommitMarker {
			continue
		}
		content, err := readMarkerFile(ctx, s, path.Join(name, file))
		if err != nil {
			return backupFileInventory{}, nil, err
		}
		if own.addNamesFromMarkerFile(content) && isLock {
			locks = append(locks, file)
		}
	}
	return own, locks, nil
}

// readMarkerFile returns the content of a backup's lock file or commit marker file, or "" if the file does
// not exist.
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

// addNamesFromMarkerFile parses the content of a lock file or commit marker, and adds the file names listed
// there to reservedFileNames. It returns false if the content is malformed.
func (o *backupFileInventory) addNamesFromMarkerFile(content string) bool {
	first, names, hasNames := strings.Cut(content, "\n")
	if !markerFirstLinePattern.MatchString(first) {
		return false
	}
	if hasNames {
		o.reserveFileNames(strings.Fields(names)...)
	} else {
		o.reserveFileNames(legacyReservedFileNames...)
	}
	return true
}

// reserveFileNames adds the base names of the given paths to reservedFileNames, and sets hasManifestOrMarker.
func (o *backupFileInventory) reserveFileNames(names ...string) {
	o.hasManifestOrMarker = true
	for _, name := range names {
		if file := path.Base(name); !slices.Contains(o.reservedFileNames, file) {
			o.reservedFileNames = append(o.reservedFileNames, file)
		}
	}
}

// verifyOwnershipOfReservedFiles checks whether MetaStore wrote each file in reservedFileNames, by comparing
// the file with its recorded size or SHA-256. It adds the matching files to verifiedOwnedFiles.
func (o *backupFileInventory) verifyOwnershipOfReservedFiles(ctx context.Context, s destination.Store, name string, files []string) error {
	for _, file := range files {
		if _, ok := o.attemptIDForFile(file); ok || !slices.Contains(o.reservedFileNames, file) {
			continue
		}
		r, size, err := s.Open(ctx, path.Join(name, file))
		if failure.ReasonOf(err) == failure.NotFound {
			continue
		}
		if err != nil {
			return err
		}
		ours := slices.Contains(o.reservedFileNames, formatNameSizeLine(file, size))
		if !ours && slices.ContainsFunc(files, checksumFilePattern.MatchString) {
			content := newDigestReader(destination.NewErrorCapturingReader(ctx, r))
			_, err = io.Copy(io.Discard, content)
			ours = slices.Contains(files, checksumFilePrefix+content.sha256Hex())
		}
		if err := errors.Join(err, r.Close()); err != nil {
			return failure.WithReason(failure.Failed, fmt.Errorf("read %s: %w", file, err))
		}
		if ours {
			o.verifiedOwnedFiles = append(o.verifiedOwnedFiles, file)
		}
	}
	return nil
}

func formatNameSizeLine(name string, sizeBytes int64) string {
	return fmt.Sprintf("%s=%d", name, sizeBytes)
}

// buildMarkerContent returns the content for a new lock file or commit marker: a line with owner and id,
// followed by one line per reserved file name.
func (o *backupFileInventory) buildMarkerContent(owner, id string) string {
	return owner + " " + id + "\n" + strings.Join(o.reservedFileNames, "\n") + "\n"
}

// attemptIDForFile returns the ID of the backup attempt that wrote a data file or its temporary file. ok is
// false for lock files, the manifest, and any file that a user may have created.
func (o *backupFileInventory) attemptIDForFile(file string) (attempt string, ok bool) {
	complete := tempFileSuffixPattern.ReplaceAllString(file, "")
	m := backupFileNamePattern.FindStringSubmatch(complete)
	if m == nil || !o.hasManifestOrMarker {
		return "", o.hasManifestOrMarker && checksumFilePattern.MatchString(complete)
	}
	if complete != file || file == commitMarkerFile {
		return m[1], m[1] != "" || slices.Contains(o.reservedFileNames, complete)
	}
	return m[1], m[1] != "" || slices.Contains(o.verifiedOwnedFiles, file)
}

// ownsFile reports whether MetaStore wrote a file, so that it is safe to delete. It returns false for the
// manifest and the lock files, because the caller must delete those last. Their temporary files are reported
// as owned.
func (o *backupFileInventory) ownsFile(file string) bool {
	complete := tempFileSuffixPattern.ReplaceAllString(file, "")
	isTemporary := complete != file
	isManifestOrLock := complete == manifestFile || nameLockFilePattern.MatchString(complete)
	if isTemporary && isManifestOrLock {
		return o.hasManifestOrMarker
	}
	_, ok := o.attemptIDForFile(file)
	return ok
}
