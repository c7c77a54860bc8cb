package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/sys/shell"
)

// replacedDataDirName is the subdirectory for a member's old data. Error messages advise the user to move the
// data there instead of deleting it.
const replacedDataDirName = "replaced"

const dataLocationHint = "unlike etcd, MetaStore keeps its data next to member/, not in it"

// checkEtcdMemberDir rejects a data directory whose member/ subdirectory was deleted or replaced. A script
// written for etcd does that to wipe or replace a member's data, but MetaStore stores its data outside
// member/, so the member would silently keep its old data. The error suggests a shell command for each thing
// that the script may have intended. None of the commands deletes anything.
func (d *Dir) checkEtcdMemberDir() error {
	m := d.Metadata()
	if m.EtcdConversionID != "" && HasEtcdDatabase(d.fs, d.path) {
		return belongsToEtcdError(d.path) // The conversion was interrupted before it took effect.
	}
	if !d.HasMetadata() || m.RestoreInProgress {
		return nil
	}
	p, err := d.readEtcdDBPlaceholder()
	var problem string
	expectsPlaceholder := m.EtcdDBPlaceholderID != "" && m.EtcdDBPlaceholderID != noEtcdDBPlaceholderID
	switch {
	case errors.Is(err, errNotEtcdDBPlaceholder):
		problem = fmt.Sprintf("holds an etcd database, but %s. To serve that database, add the flag --convert-etcd-data and run: %s",
			dataLocationHint, d.shellCommandToMoveDataAside())
	case err != nil:
		return fmt.Errorf("check the data directory: %w", err)
	case p == nil && !expectsPlaceholder, p != nil && p.matchesMetadata(m):
		return nil
	case p == nil:
		problem = fmt.Sprintf("was removed, but %s. To wipe this member, run: %s", dataLocationHint,
			d.shellCommandToMoveDataAside(etcdMemberDir, tmpDirName))
	default:
		problem = fmt.Sprintf("is from another data directory or an earlier start, but %s. %s", dataLocationHint,
			d.adviceForCopiedEtcdDBFile(p))
	}
	return exit.Errorf(exit.WrongDataDir, "%s %s\nTo keep the previous data instead, run: %s",
		path.Join(d.path, etcdMemberDir), problem, d.shellCommandToKeepData())
}

// adviceForCopiedEtcdDBFile returns the advice for a user who has copied member/snap/db from another data
// directory. That file is only a placeholder, so the advice explains how to move the actual data.
func (d *Dir) adviceForCopiedEtcdDBFile(p *etcdDBPlaceholder) string {
	for _, dir := range []string{p.DataDir, d.replacedDataPath(p.ID)} {
		origin := &Dir{fs: d.fs, path: dir}
		if p.DataDir == "" || origin.readMetadata() != nil || origin.Metadata().EtcdDBPlaceholderID != p.ID {
			continue
		}
		command := fmt.Sprintf("mv %s %s", origin.quotedDataPaths(), shellQuotePath(d.path))
		if d.HasMetadata() {
			command = d.shellCommandToMoveDataAside() + " && " + command
		}
		return fmt.Sprintf("Its data is still in %s. To serve that data, run: %s", dir, command)
	}
	return "To serve a snapshot, restore the same file on every member into a directory NEW, with that member's --name, " +
		"--initial-cluster, --initial-cluster-token and --initial-advertise-peer-urls, and then run: " + d.shellCommandToReplaceData()
}

// shellCommandToReplaceData returns a shell command, for use in error messages, that moves this directory's
// data aside and moves in the contents of a restored data directory. The command refers to the restored
// directory as NEW.
func (d *Dir) shellCommandToReplaceData() string {
	return fmt.Sprintf("%s && mv NEW/* %s", d.shellCommandToMoveDataAside(etcdMemberDir), shellQuotePath(d.path))
}

// shellCommandToMoveDataAside returns a shell command that moves the member's data, and the entries named in
// extra, to a new subdirectory. The command does not move the data directory itself, which may be a mount
// point and may contain the user's files.
func (d *Dir) shellCommandToMoveDataAside(extra ...string) string {
	aside := shellQuotePath(d.replacedDataPath(d.Metadata().EtcdDBPlaceholderID))
	return fmt.Sprintf("mkdir -p %s && mkdir %s && mv %s %s", shellQuotePath(d.path, replacedDataDirName), aside,
		d.quotedDataPaths(extra...), aside)
}

// shellCommandToKeepData returns a shell command, for use in error messages, that lets the member start with
// its existing data. The command recreates member/snap/db with the ID that the MARKER file expects.
func (d *Dir) shellCommandToKeepData() string {
	var steps []string
	if _, err := d.fs.List(path.Join(d.path, etcdMemberDir)); err == nil {
		steps = append(steps, fmt.Sprintf(`mv %s "$(mktemp -d %s)"`, shellQuotePath(d.path, etcdMemberDir),
			shellQuotePath(d.path, "member.XXXXXX")))
	}
	if id := d.Metadata().EtcdDBPlaceholderID; id != "" && id != noEtcdDBPlaceholderID {
		steps = append(steps, "mkdir -p "+shellQuotePath(d.path, etcdSnapDir),
			fmt.Sprintf(`echo '{"id":%q}' > %s`, id, shellQuotePath(d.path, etcdSnapDir, etcdDBFileName)))
	}
	return strings.Join(steps, " && ")
}

// replacedDataPath returns the path DATA_DIR/replaced/ID, to which error messages advise the user to move old
// data. id is the ID in the old data's member/snap/db.
//
// The path is inside the data directory, because the parent directory may be on another volume. It is two
// levels deep, because rejectUnrecognizedData refuses a data directory that directly contains another one.
func (d *Dir) replacedDataPath(id string) string {
	dir := path.Clean(d.path)
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	return path.Join(dir, replacedDataDirName, fmt.Sprintf("%.8s", cmp.Or(id, noEtcdDBPlaceholderID)))
}

// quotedDataPaths returns the shell-quoted paths of the MARKER file, the WAL and the storage engine
// directories. It also includes the directory entries named in extra, if they exist.
func (d *Dir) quotedDataPaths(extra ...string) string {
	names, _ := d.fs.List(d.path) // An error is unlikely, because the caller has just read from this directory.
	var paths []string
	for _, n := range names {
		if n == markerFileName || isDataEntry(n) || slices.Contains(extra, n) {
			paths = append(paths, shellQuotePath(d.path, n))
		}
	}
	return strings.Join(paths, " ")
}

// shellQuotePath joins a path and quotes it for a shell.
func shellQuotePath(elements ...string) string { return shell.Quote(path.Join(elements...)) }
