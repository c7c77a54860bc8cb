// Command licenses collects the license texts of everything that is linked into the given binaries: the Go
// modules in their build information, Go's standard library, and the C and C++ libraries of the given Debian
// packages. It fails if a component has no license file.
//
// The output depends only on the versions of these components, so releases stay reproducible.
package main

import (
	"bytes"
	"debug/buildinfo"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/mod/module"
)

func main() {
	out := flag.String("o", "", "the file to write")
	packages := flag.String("debian", "", "comma-separated Debian packages whose libraries are linked")
	flag.Parse()
	if *out == "" || flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: licenses -o FILE [-debian PACKAGE,...] BINARY...")
		os.Exit(2)
	}
	if err := run(*out, strings.FieldsFunc(*packages, func(r rune) bool { return r == ',' }), flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "licenses:", err)
		os.Exit(1)
	}
}

func run(out string, packages, binaries []string) error {
	c := collection{}
	for _, binary := range binaries {
		if err := c.addBinary(binary); err != nil {
			return fmt.Errorf("%s: %w", binary, err)
		}
	}
	for _, name := range packages {
		if err := c.addDebianPackage(name); err != nil {
			return fmt.Errorf("package %s: %w", name, err)
		}
	}
	return os.WriteFile(out, c.render(), 0o644)
}

// collection maps a heading, which identifies a component and one of its license files, to the file's text.
type collection map[string]string

func (c collection) addBinary(binary string) error {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return err
	}
	env, err := exec.Command("go", "env", "GOROOT", "GOMODCACHE").Output()
	if err != nil {
		return fmt.Errorf("go env: %w", err)
	}
	goroot, modcache, _ := strings.Cut(strings.TrimSpace(string(env)), "\n")
	// Linux distributions relocate GOROOT/LICENSE, but the vendored packages carry the same text.
	if err := c.addTree("Go standard library "+info.GoVersion, filepath.Join(goroot, "src", "vendor")); err != nil {
		return err
	}
	for _, m := range info.Deps {
		if m.Replace != nil {
			m = m.Replace
		}
		path, err := module.EscapePath(m.Path)
		if err != nil {
			return err
		}
		version, err := module.EscapeVersion(m.Version)
		if err != nil {
			return err
		}
		if err := c.addTree(m.Path+" "+m.Version, filepath.Join(modcache, path+"@"+version)); err != nil {
			return err
		}
	}
	return nil
}

var (
	licenseFile = regexp.MustCompile(`(?i)^((un)?licen[cs]e|copying|copyright|notice|patents)([-._].*)?$`)
	sourceFile  = regexp.MustCompile(`\.(go|sh|py|ya?ml|json)$`)
)

// addTree adds every license file under root, because code that a module has copied from another project
// keeps its own license in a subdirectory.
func (c collection) addTree(component, root string) error {
	found := false
	tree := os.DirFS(root)
	err := fs.WalkDir(tree, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && d.Name() == "testdata":
			return fs.SkipDir
		case d.IsDir() || !licenseFile.MatchString(d.Name()) || sourceFile.MatchString(d.Name()):
			return nil
		}
		text, err := fs.ReadFile(tree, path)
		c[component+": "+path] = string(text)
		found = true
		return err
	})
	if err != nil {
		return fmt.Errorf("read %s in %s: %w", component, root, err)
	}
	if !found {
		return fmt.Errorf("%s has no license file in %s", component, root)
	}
	return nil
}

// commonLicense matches the references in Debian copyright files to shared license texts.
var commonLicense = regexp.MustCompile(`/usr/share/common-licenses/[\w.-]*\w`)

func (c collection) addDebianPackage(name string) error {
	source, err := exec.Command("dpkg-query", "--show", "--showformat=${source:Package} ${source:Version}\n", name).Output()
	if err != nil {
		return fmt.Errorf("dpkg-query: %w", err)
	}
	text, err := os.ReadFile(filepath.Join("/usr/share/doc", name, "copyright"))
	if err != nil {
		return err
	}
	first, _, _ := strings.Cut(string(source), "\n") // dpkg-query prints one line per installed architecture
	c[fmt.Sprintf("%s (Debian source package %s): copyright", name, first)] = string(text)
	for _, file := range commonLicense.FindAllString(string(text), -1) {
		common, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		c[file] = string(common)
	}
	return nil
}

// render prints each distinct text once, below the headings of all files that contain it.
func (c collection) render() []byte {
	var texts []string
	headings := map[string][]string{}
	for _, heading := range slices.Sorted(maps.Keys(c)) {
		text := strings.TrimSpace(c[heading])
		if headings[text] == nil {
			texts = append(texts, text)
		}
		headings[text] = append(headings[text], heading)
	}
	var out bytes.Buffer
	out.WriteString("MetaStore links the following third-party software.\n")
	rule := strings.Repeat("=", 80)
	for _, text := range texts {
		fmt.Fprintf(&out, "\n%s\n%s\n%s\n\n%s\n", rule, strings.Join(headings[text], "\n"), rule, text)
	}
	return out.Bytes()
}
