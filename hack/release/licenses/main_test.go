package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestBinaryLicenses(t *testing.T) {
	out := filepath.Join(t.TempDir(), "licenses")
	var packages []string
	want := []string{"Go standard library go", "golang.org/x/mod v", "Redistribution and use in source and binary forms"}
	if exec.Command("dpkg-query", "--show", "libc6").Run() == nil {
		packages = []string{"libc6"}
		want = append(want, "libc6 (Debian source package glibc ", "GNU LESSER GENERAL PUBLIC LICENSE")
	}
	if err := run(out, packages, []string{os.Args[0]}); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range want {
		if !strings.Contains(string(text), part) {
			t.Errorf("the licenses lack %q", part)
		}
	}
}

func writeTree(t *testing.T, files map[string]string) string {
	t.Helper()
	tree := fstest.MapFS{}
	for name, text := range files {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	root := t.TempDir()
	if err := os.CopyFS(root, tree); err != nil {
		t.Fatal(err)
	}
	return root
}

func TestNestedLicensesAreIncludedOnce(t *testing.T) {
	c := collection{}
	root := writeTree(t, map[string]string{
		"LICENSE": "outer", "NOTICE.txt": "notice", "forked/LICENSE.md": "inner", "copy/COPYING": "outer\n",
		"license.go": "code", "testdata/LICENSE": "fixture",
	})
	if err := c.addTree("m v1", root); err != nil {
		t.Fatal(err)
	}
	text := string(c.render())
	for part, want := range map[string]int{
		"outer": 1, "notice": 1, "inner": 1, "m v1: LICENSE\nm v1: copy/COPYING\n": 1, "code": 0, "fixture": 0,
	} {
		if got := strings.Count(text, part); got != want {
			t.Errorf("%q occurs %d times, want %d:\n%s", part, got, want, text)
		}
	}
}

func TestModuleWithoutLicenseIsRejected(t *testing.T) {
	err := collection{}.addTree("m v1", writeTree(t, map[string]string{"license.go": "code"}))
	if err == nil || !strings.Contains(err.Error(), "m v1 has no license file") {
		t.Errorf("got %v", err)
	}
}
