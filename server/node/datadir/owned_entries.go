package datadir

import (
	"path"
	"slices"

	"metastore.io/metastore/server/sys/disk"
)

// ClassifyEntries splits the contents of a data directory into two lists of paths relative to dir. owned
// lists what a member created, and can therefore be deleted; children come before their parents. foreign
// lists the top-level entries that are, or contain, anything else. The MARKER file may be corrupt or missing.
func ClassifyEntries(f disk.FS, dir string) (owned, foreign []string, err error) {
	names, err := f.List(dir)
	if err != nil {
		return nil, nil, err
	}
	d := &Dir{fs: f, path: dir}
	for _, n := range names {
		inside, all := d.pathsCreatedByMember(n)
		if owned = append(owned, inside...); !all {
			foreign = append(foreign, n)
		}
	}
	return owned, foreign, nil
}

// pathsCreatedByMember returns the paths at or below name that a member created, and reports whether the
// member created name and everything in it.
func (d *Dir) pathsCreatedByMember(name string) (paths []string, createdAll bool) {
	switch name {
	case lockFileName, markerFileName, tempMarkerFileName, etcdSnapDir + "/" + etcdDBFileName + ".new",
		AutoTLSDirName + "/client", AutoTLSDirName + "/peer":
		createdAll = true
	case path.Join(etcdSnapDir, etcdDBFileName):
		_, err := d.readEtcdDBPlaceholder()
		createdAll = err == nil
	case tmpDirName, etcdMemberDir, etcdSnapDir, etcdWALDir, AutoTLSDirName:
		children, err := d.fs.List(path.Join(d.path, name))
		createdAll = err == nil
		for _, child := range children {
			inside, ok := d.pathsCreatedByMember(path.Join(name, child))
			paths = append(paths, inside...)
			createdAll = createdAll && ok
		}
	default:
		isTempFile := path.Dir(name) == tmpDirName && tmpFileNamePattern.MatchString(path.Base(name))
		createdAll = isDataEntry(name) || isTempFile
	}
	if createdAll {
		paths = append(paths, name)
	}
	return paths, createdAll
}

// IsEmptyOrDataDir reports whether a directory is empty or is a member's data directory, even a corrupt or
// partly initialized one. The arguments are the results of ClassifyEntries for that directory.
func IsEmptyOrDataDir(owned, foreign []string) bool {
	has := func(name string) bool { return slices.Contains(owned, name) }
	hasEngine := slices.ContainsFunc(owned, isEngineDir)
	hasMemberData := has(walDirName) && hasEngine
	if has(markerFileName) || hasMemberData {
		return true
	}
	// Many unrelated directories have a log/ subdirectory, so it alone does not identify a data directory.
	hasUnrelatedLogDir := has(walDirName) && !has(lockFileName)
	return !slices.ContainsFunc(foreign, makesDirNonEmpty) && !hasUnrelatedLogDir
}
