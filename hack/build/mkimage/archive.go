package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// imageSpec describes an image's files and runtime configuration.
type imageSpec struct {
	Tag, User, WorkDir   string
	Entrypoint, Cmd, Env []string
	Links, HardLinks     []string // LINK=TARGET
	Files                []string // SOURCE:DESTINATION
}

var epoch = time.Unix(0, 0).UTC()

// writeArchive writes the image's configuration, its layer, and the manifest that references both. The
// configuration and the layer are named by their SHA-256 digests, as the image specification requires
// (github.com/moby/docker-image-spec).
func writeArchive(w io.Writer, spec imageSpec) error {
	layer, err := buildLayer(spec)
	if err != nil {
		return err
	}
	layerID := digest(layer)
	config, err := json.Marshal(map[string]any{
		"architecture": detectArchitecture(spec.Files), "os": "linux", "created": epoch,
		"config": map[string]any{
			"Entrypoint": spec.Entrypoint, "Cmd": spec.Cmd, "User": spec.User, "WorkingDir": spec.WorkDir,
			"Env": append([]string{"PATH=/usr/local/bin:/usr/bin:/bin:/"}, spec.Env...),
		},
		"rootfs":  map[string]any{"type": "layers", "diff_ids": []string{"sha256:" + layerID}},
		"history": []any{map[string]any{"created": epoch, "created_by": "mkimage"}},
	})
	if err != nil {
		return err
	}
	configName := digest(config) + ".json"
	layerName := layerID + "/layer.tar"
	manifest, err := json.Marshal([]any{map[string]any{
		"Config": configName, "RepoTags": []string{spec.Tag}, "Layers": []string{layerName},
	}})
	if err != nil {
		return err
	}
	archive := tar.NewWriter(w)
	for _, part := range []struct {
		name string
		body []byte
	}{{configName, config}, {layerName, layer}, {"manifest.json", manifest}} {
		if err := addFile(archive, part.name, 0o644, part.body); err != nil {
			return err
		}
	}
	return archive.Close()
}

// buildLayer returns a tar archive of the files and links, including their parent directories.
func buildLayer(spec imageSpec) ([]byte, error) {
	var buf bytes.Buffer
	l := layerWriter{tar: tar.NewWriter(&buf), addedDirs: map[string]bool{}}
	if err := errors.Join(l.addDir("tmp"), l.addDir(path.Join(".", spec.WorkDir))); err != nil {
		return nil, err
	}
	for _, arg := range spec.Files {
		source, target, ok := strings.Cut(arg, ":")
		if !ok || source == "" || target == "" {
			return nil, fmt.Errorf("%q: want SOURCE:DESTINATION", arg)
		}
		if err := l.addTree(source, target); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(l.addLinks(tar.TypeSymlink, spec.Links), l.addLinks(tar.TypeLink, spec.HardLinks)); err != nil {
		return nil, err
	}
	if err := l.tar.Close(); err != nil {
		return nil, err
	}
	return buf.Bytes(), nil
}

// layerWriter adds files to a layer. addedDirs holds the directories that the layer already contains.
type layerWriter struct {
	tar       *tar.Writer
	addedDirs map[string]bool
}

// addTree adds a file, or every file under a directory.
func (l *layerWriter) addTree(source, target string) error {
	return filepath.WalkDir(source, func(p string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, err := filepath.Rel(source, p)
		if err != nil {
			return err
		}
		info, err := os.Stat(p) // follow symlinks, because the image needs the target's content
		if err != nil {
			return err
		}
		body, err := os.ReadFile(p)
		if err != nil {
			return err
		}
		name := strings.TrimPrefix(path.Join(target, filepath.ToSlash(rel)), "/")
		if err := l.addDir(path.Dir(name)); err != nil {
			return err
		}
		return addFile(l.tar, name, int64(info.Mode().Perm()), body)
	})
}

// addLinks adds symbolic links, or hard links to executables, each given as LINK=TARGET.
func (l *layerWriter) addLinks(kind byte, links []string) error {
	for _, arg := range links {
		name, target, ok := strings.Cut(arg, "=")
		if !ok || name == "" || target == "" {
			return fmt.Errorf("%q: want LINK=TARGET", arg)
		}
		header := &tar.Header{Typeflag: kind, Name: strings.TrimPrefix(name, "/"), Linkname: target, Mode: 0o777, ModTime: epoch}
		if kind == tar.TypeLink {
			header.Linkname = strings.TrimPrefix(target, "/")
			header.Mode = 0o755 // Runtimes apply this mode to the target.
		}
		if err := errors.Join(l.addDir(path.Dir(header.Name)), l.tar.WriteHeader(header)); err != nil {
			return err
		}
	}
	return nil
}

// addDir adds a directory and its parents, outermost first, skipping those already added.
func (l *layerWriter) addDir(name string) error {
	if name == "." || name == "/" || l.addedDirs[name] {
		return nil
	}
	if err := l.addDir(path.Dir(name)); err != nil {
		return err
	}
	l.addedDirs[name] = true
	mode := int64(0o755)
	if name == "tmp" {
		mode = 0o1777
	}
	return l.tar.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: mode, ModTime: epoch})
}

func addFile(w *tar.Writer, name string, mode int64, body []byte) error {
	header := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: mode, Size: int64(len(body)), ModTime: epoch}
	if err := w.WriteHeader(header); err != nil {
		return err
	}
	_, err := w.Write(body)
	return err
}

// detectArchitecture returns the architecture of the first ELF binary among the files, or the host's
// architecture if there is none.
func detectArchitecture(files []string) string {
	for _, f := range files {
		name, _, _ := strings.Cut(f, ":")
		binary, err := elf.Open(name)
		if err != nil {
			continue // not an ELF binary
		}
		machine := binary.Machine
		_ = binary.Close() // opened read-only
		if a, known := map[elf.Machine]string{elf.EM_X86_64: "amd64", elf.EM_AARCH64: "arm64"}[machine]; known {
			return a
		}
	}
	return runtime.GOARCH
}

func digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}
