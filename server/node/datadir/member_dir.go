package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"metastore.io/metastore/server/node/exit"
)

// asideDir is the subdirectory to which the commands suggested in error messages move old data.
const asideDir = "replaced"

const dataIsElsewhere = "unlike etcd, MetaStore keeps its data next to member/, not in it"

// checkMemberDir rejects a data directory whose member/ subdirectory was deleted or replaced. A script
// written for etcd does that to wipe or replace the data, but MetaStore's data is unaffected. The error
// suggests a shell command for each thing that the script may have intended. None of the commands deletes
// anything.
func (d *Dir) checkMemberDir() error {
	m := d.Marker()
	if !d.HasMarker() || m.Restoring {
		return nil
	}
	p, err := d.readPlaceholder()
	var problem string
	switch {
	case errors.Is(err, errNotPlaceholder):
		problem = fmt.Sprintf("holds an etcd database, but %s. To serve that database, run metastore snapshot restore %s "+
			"--skip-hash-check --data-dir=NEW with this member's flags, and then: %s",
			dataIsElsewhere, quote(d.path, snapDir, placeholderFile), d.replaceCommand())
	case err != nil:
		return fmt.Errorf("check the data directory: %w", err)
	case p == nil && (m.Placeholder == "" || m.Placeholder == noPlaceholder), p != nil && p.belongsTo(m):
		return nil
	case p == nil:
		problem = fmt.Sprintf("was removed, but %s. To wipe this member, run: %s", dataIsElsewhere, d.moveAsideCommand(memberDir, tmpDir))
	default:
		problem = fmt.Sprintf("is from another data directory or an earlier start, but %s. %s", dataIsElsewhere, d.adviceFor(p))
	}
	return exit.Errorf(exit.WrongDataDir, "%s %s\nTo keep the previous data instead, run: %s", path.Join(d.path, memberDir), problem, d.keepCommand())
}

// adviceForCopiedPlaceholder explains how to serve the data of the directory from which member/snap/db was
// copied.
func (d *Dir) adviceFor(p *placeholder) string {
	for _, dir := range []string{p.DataDir, d.asidePath(p.ID)} {
		origin := &Dir{fs: d.fs, path: dir}
		if p.DataDir == "" || origin.readMarker() != nil || origin.Marker().Placeholder != p.ID {
			continue
		}
		command := fmt.Sprintf("mv %s %s", origin.dataPaths(), quote(d.path))
		if d.HasMarker() {
			command = d.moveAsideCommand() + " && " + command
		}
		return fmt.Sprintf("Its data is still in %s. To serve that data, run: %s", dir, command)
	}
	return "To serve a snapshot, run metastore snapshot restore with --data-dir=NEW, and then: " + d.replaceCommand()
}

// replaceCommand returns a shell command that replaces the data with that of the directory NEW.
func (d *Dir) replaceCommand() string {
	return fmt.Sprintf("%s && mv NEW/* %s", d.moveAsideCommand(memberDir), quote(d.path))
}

// moveAsideCommand returns a shell command that moves the data and the extra entries to a new directory. It
// does not move the data directory itself, which may be a mount point and may contain the user's files.
func (d *Dir) moveAsideCommand(extra ...string) string {
	aside := quote(d.asidePath(d.Marker().Placeholder))
	return fmt.Sprintf("mkdir -p %s && mkdir %s && mv %s %s", quote(d.path, asideDir), aside, d.dataPaths(extra...), aside)
}

// keepDataShellCommand returns a shell command that rewrites member/snap/db to match the MARKER file, so that
// the member starts with its existing data.
func (d *Dir) keepCommand() string {
	var steps []string
	if _, err := d.fs.List(path.Join(d.path, memberDir)); err == nil {
		steps = append(steps, fmt.Sprintf(`mv %s "$(mktemp -d %s)"`, quote(d.path, memberDir), quote(d.path, "member.XXXXXX")))
	}
	if id := d.Marker().Placeholder; id != "" && id != noPlaceholder {
		steps = append(steps, "mkdir -p "+quote(d.path, snapDir), fmt.Sprintf(`echo '{"id":%q}' > %s`, id, quote(d.path, snapDir, placeholderFile)))
	}
	return strings.Join(steps, " && ")
}

// asidePath returns the directory to which the data with this placeholder ID is moved. It is inside the data
// directory, whose parent may be on another volume, and two levels deep, because checkUnused inspects the
// first level.
func (d *Dir) asidePath(id string) string {
	dir := path.Clean(d.path)
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	return path.Join(dir, asideDir, fmt.Sprintf("%.8s", cmp.Or(id, noPlaceholder)))
}

// quotedDataPaths returns the shell-quoted paths of the MARKER file, the WAL, the engines and those extra
// entries that exist.
func (d *Dir) dataPaths(extra ...string) string {
	names, _ := d.fs.List(d.path) // the directory was just read
	var paths []string
	for _, n := range names {
		if n == markerFile || isDataEntry(n) || slices.Contains(extra, n) {
			paths = append(paths, quote(d.path, n))
		}
	}
	return strings.Join(paths, " ")
}

var shellSafe = regexp.MustCompile(`^[\w./-]+$`)

// quote joins a path and quotes it for a shell.
func quote(elements ...string) string {
	p := path.Join(elements...)
	if shellSafe.MatchString(p) {
		return p
	}
	return "'" + strings.ReplaceAll(p, "'", `'\''`) + "'"
}
