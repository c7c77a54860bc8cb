package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../../"

// otherReasons never appear in a condition, only in events, logs or other status fields.
var otherReasons = map[string][]string{
	"operator/plan/cluster":       {"Steady", "CompactionFailed"},
	"operator/plan/backup":        {"TTLExpired", "BackupNow", "Gap", "Retention", "Replaced", "Forbidden", "NotDueYet"},
	"operator/plan/restore":       {"Finished", "Ending", "Failed"},
	"operator/controller/cluster": {"LoadUnknown"},
	"operator/controller/kube":    {"SuccessfulCreate", "FailedCreate"},
}

var camelCaseWord = regexp.MustCompile(`^[A-Z][A-Za-z]+$`)

func TestPageIsCurrent(t *testing.T) {
	page, err := os.ReadFile(root + "docs/reference/conditions.md")
	if err != nil {
		t.Fatal(err)
	}
	if string(page) != render(apiBlocks(t)) {
		t.Error("docs/reference/conditions.md is out of date; run make generate")
	}
}

func TestOperatorHasNoLiteralReasons(t *testing.T) {
	fset := token.NewFileSet()
	files := operatorFiles(t, fset)
	takers := reasonTakers(files)
	for _, file := range files {
		dir := strings.TrimPrefix(filepath.Dir(fset.Position(file.Pos()).Filename), root)
		ast.Inspect(file, func(n ast.Node) bool {
			for _, e := range reasonCandidates(n, takers) {
				if v := stringLiteral(e); camelCaseWord.MatchString(v) && !slices.Contains(otherReasons[dir], v) {
					t.Errorf("%s: declare the reason %q in api/v1alpha1", fset.Position(e.Pos()), v)
				}
			}
			return true
		})
	}
}

// The operator passes alarm types and the backup command's failure reasons through without naming them.
func TestDocumentedReasonsAreUsed(t *testing.T) {
	fset := token.NewFileSet()
	used := map[string]bool{"ReasonNoSpaceAlarm": true, "ReasonCorruptAlarm": true}
	for _, file := range operatorFiles(t, fset) {
		ast.Inspect(file, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok && nameOf(s.X) == "v1alpha1" {
				used[s.Sel.Name] = true
			}
			return true
		})
	}
	var documented, reported []string
	for _, b := range apiBlocks(t) {
		for _, c := range b.constants {
			if strings.HasPrefix(c.name, "ReasonCommand") {
				documented = append(documented, c.value)
			} else if !used[c.name] {
				t.Errorf("the operator does not use %s", c.name)
			}
		}
	}
	for _, file := range parseSources(t, fset, "server/backup/failure") {
		ast.Inspect(file, func(n ast.Node) bool {
			if s, ok := n.(*ast.ValueSpec); ok && nameOf(s.Type) == "Reason" && len(s.Values) == 1 {
				reported = append(reported, stringLiteral(s.Values[0]))
			}
			return true
		})
	}
	slices.Sort(documented)
	slices.Sort(reported)
	if !slices.Equal(documented, reported) {
		t.Errorf("the ReasonCommand constants are %v, but the backup command reports %v", documented, reported)
	}
}

func apiBlocks(t *testing.T) []block {
	t.Helper()
	blocks, err := readBlocks(root + "api/v1alpha1")
	if err != nil {
		t.Fatal(err)
	}
	return blocks
}

// operatorFiles returns the code that computes conditions. Raft group balancing sets none.
func operatorFiles(t *testing.T, fset *token.FileSet) []*ast.File {
	t.Helper()
	return slices.DeleteFunc(parseSources(t, fset, "operator/controller", "operator/plan"), func(f *ast.File) bool {
		return f.Name.Name == "groups"
	})
}

// parseSources parses the production code in dirs and below.
func parseSources(t *testing.T, fset *token.FileSet, dirs ...string) (files []*ast.File) {
	t.Helper()
	for _, dir := range dirs {
		err := filepath.WalkDir(root+dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
			files = append(files, file)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// reasonTakers returns the names of the functions with a reason parameter and of the structs with a reason
// field, except for the event recorder.
func reasonTakers(files []*ast.File) map[string]bool {
	takers := map[string]bool{}
	add := func(name string, fields *ast.FieldList) {
		for _, f := range fields.List {
			if name != "Eventf" && slices.ContainsFunc(f.Names, func(n *ast.Ident) bool { return isReason(n) }) {
				takers[name] = true
			}
		}
	}
	for _, file := range files {
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				add(n.Name.Name, n.Type.Params)
			case *ast.AssignStmt:
				if f, ok := n.Rhs[0].(*ast.FuncLit); ok {
					add(nameOf(n.Lhs[0]), f.Type.Params)
				}
			case *ast.TypeSpec:
				if s, ok := n.Type.(*ast.StructType); ok {
					add(n.Name.Name, s.Fields)
				}
			}
			return true
		})
	}
	return takers
}

// reasonCandidates returns the expressions in n that may become a reason.
func reasonCandidates(n ast.Node, takers map[string]bool) []ast.Expr {
	switch n := n.(type) {
	case *ast.CallExpr:
		if takers[nameOf(n.Fun)] {
			return n.Args
		}
	case *ast.CompositeLit:
		if takers[nameOf(n.Type)] {
			return n.Elts
		}
	case *ast.KeyValueExpr:
		if isReason(n.Key) {
			return []ast.Expr{n.Value}
		}
	case *ast.AssignStmt:
		if slices.ContainsFunc(n.Lhs, isReason) {
			return n.Rhs
		}
	case *ast.ValueSpec:
		if isReason(n.Names[0]) {
			return n.Values
		}
	case *ast.ReturnStmt:
		if len(n.Results) > 1 { // a reason is returned before its message
			return n.Results[:1]
		}
	}
	return nil
}

func isReason(e ast.Expr) bool { return strings.Contains(strings.ToLower(nameOf(e)), "reason") }

// nameOf returns the last name of an identifier or selector, or "" for any other expression.
func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
