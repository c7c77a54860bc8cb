// Command mkimage writes a single-layer container image as a docker-archive, the format that `docker load`,
// `ctr images import` and `kind load image-archive` read. It needs no container engine.
//
// The output is reproducible: timestamps are zero, files are owned by root, and entries are written in
// argument order.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const usage = `usage: mkimage -o FILE -t NAME:TAG [flags] SOURCE:DESTINATION...

Each SOURCE is a file or a directory; file modes are preserved.
`

func main() {
	var spec imageSpec
	out := flag.String("o", "", "path of the archive to write")
	flag.StringVar(&spec.Tag, "t", "", "the image's NAME:TAG")
	flag.StringVar(&spec.User, "user", "", "the user that the image runs as")
	flag.Var((*stringsFlag)(&spec.Entrypoint), "entrypoint", "an element of the entrypoint (repeatable)")
	flag.Var((*stringsFlag)(&spec.Cmd), "cmd", "an element of the default command (repeatable)")
	flag.Var((*stringsFlag)(&spec.Env), "env", "an environment variable, as NAME=VALUE (repeatable)")
	flag.Var((*stringsFlag)(&spec.Links), "link", "a symbolic link, as LINK=TARGET (repeatable)")
	flag.Var((*stringsFlag)(&spec.HardLinks), "hardlink", "a hard link, as LINK=TARGET (repeatable)")
	flag.StringVar(&spec.WorkDir, "workdir", "", "the working directory, which is created")
	flag.Usage = func() { fmt.Fprint(os.Stderr, usage); flag.PrintDefaults() }
	flag.Parse()
	spec.Files = flag.Args()
	if *out == "" || spec.Tag == "" || len(spec.Files) == 0 {
		flag.Usage()
		os.Exit(2)
	}
	if err := writeFile(*out, spec); err != nil {
		fmt.Fprintln(os.Stderr, "mkimage:", err)
		os.Exit(1)
	}
}

// writeFile writes the archive to a temporary file and renames it, so that readers never see a partial
// archive.
func writeFile(name string, spec imageSpec) error {
	f, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".*")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }() // fails harmlessly after a successful rename
	err = errors.Join(writeArchive(f, spec), f.Chmod(0o644), f.Close())
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return os.Rename(f.Name(), name)
}

// stringsFlag is a repeatable string flag.
type stringsFlag []string

func (l *stringsFlag) String() string { return strings.Join(*l, " ") }

func (l *stringsFlag) Set(s string) error {
	*l = append(*l, s)
	return nil
}
