// Command sbom writes a CycloneDX software bill of materials (SBOM) for the given binaries. It lists the Go
// modules in their build information, and the Debian packages whose libraries they link.
//
// The output is reproducible: it has no serial number, and its timestamp is SOURCE_DATE_EPOCH.
package main

import (
	"bytes"
	"cmp"
	"debug/buildinfo"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

func main() {
	out := flag.String("o", "", "the file to write")
	version := flag.String("version", "", "the release version of the binaries")
	packages := flag.String("debian", "",
		"comma-separated Debian packages whose libraries are linked, as installed package names or .deb files")
	flag.Parse()
	if *out == "" || flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: sbom -o FILE -version V [-debian PACKAGE,...] BINARY...")
		os.Exit(2)
	}
	if err := run(*out, *version, *packages, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "sbom:", err)
		os.Exit(1)
	}
}

func run(out, version, packages string, binaries []string) error {
	components, err := goComponents(binaries)
	if err != nil {
		return err
	}
	if packages != "" {
		debianPackages, err := debianComponents(strings.Split(packages, ","))
		if err != nil {
			return err
		}
		components = append(components, debianPackages...)
	}
	epoch, err := strconv.ParseInt(cmp.Or(os.Getenv("SOURCE_DATE_EPOCH"), "0"), 10, 64)
	if err != nil {
		return fmt.Errorf("SOURCE_DATE_EPOCH: %w", err)
	}
	var names []cdx.Component
	for _, p := range binaries {
		// The kubectl plugin has the same file name on several platforms, so list each name once.
		if name := filepath.Base(p); !slices.ContainsFunc(names, func(c cdx.Component) bool { return c.Name == name }) {
			names = append(names, cdx.Component{Type: cdx.ComponentTypeApplication, Name: name, Version: version})
		}
	}
	bom := cdx.NewBOM()
	bom.Metadata = &cdx.Metadata{
		Timestamp: time.Unix(epoch, 0).UTC().Format(time.RFC3339),
		Component: &cdx.Component{
			BOMRef: "metastore", Type: cdx.ComponentTypeApplication, Name: "metastore", Version: version, Components: &names,
		},
	}
	bom.Components = &components
	var text bytes.Buffer
	if err := cdx.NewBOMEncoder(&text, cdx.BOMFileFormatJSON).SetPretty(true).Encode(bom); err != nil {
		return fmt.Errorf("encode the SBOM: %w", err)
	}
	return os.WriteFile(out, text.Bytes(), 0o644)
}

// goComponents returns the deduplicated Go modules of the binaries, and the standard library of the Go
// version that built them.
func goComponents(binaries []string) ([]cdx.Component, error) {
	byRef := map[string]cdx.Component{}
	add := func(kind, path, version string) {
		ref := fmt.Sprintf("pkg:%s/%s@%s", kind, path, version)
		byRef[ref] = cdx.Component{BOMRef: ref, PackageURL: ref, Type: cdx.ComponentTypeLibrary, Name: path, Version: version}
	}
	for _, p := range binaries {
		info, err := buildinfo.ReadFile(p)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", p, err)
		}
		add("golang", "stdlib", strings.TrimPrefix(info.GoVersion, "go"))
		for _, m := range info.Deps {
			m = resolveReplace(m)
			add("golang", m.Path, m.Version)
		}
	}
	return sortedComponents(byRef), nil
}

func resolveReplace(m *debug.Module) *debug.Module {
	if m.Replace != nil {
		return m.Replace
	}
	return m
}

// debianComponents queries dpkg for the name and version of each package.
func debianComponents(packages []string) ([]cdx.Component, error) {
	byRef := map[string]cdx.Component{}
	for _, p := range packages {
		tool := "dpkg-query"
		if strings.HasSuffix(p, ".deb") {
			tool = "dpkg-deb"
		}
		out, err := exec.Command(tool, "-W", "--showformat=${Package} ${Version} ${Architecture} ${source:Package}", p).Output()
		if err != nil {
			return nil, fmt.Errorf("query the version of package %s: %w", p, err)
		}
		var name, version, arch, source string
		if _, err := fmt.Sscan(string(out), &name, &version, &arch, &source); err != nil {
			return nil, fmt.Errorf("parse the version of package %s from %q: %w", p, out, err)
		}
		ref := fmt.Sprintf("pkg:deb/debian/%s@%s?arch=%s", name, version, arch)
		byRef[ref] = cdx.Component{
			BOMRef: ref, PackageURL: ref, Type: cdx.ComponentTypeLibrary, Name: name, Version: version,
			Description: "linked statically; source package " + source,
		}
	}
	return sortedComponents(byRef), nil
}

func sortedComponents(byRef map[string]cdx.Component) []cdx.Component {
	out := make([]cdx.Component, 0, len(byRef))
	for _, c := range byRef {
		out = append(out, c)
	}
	slices.SortFunc(out, func(a, b cdx.Component) int { return strings.Compare(a.BOMRef, b.BOMRef) })
	return out
}
