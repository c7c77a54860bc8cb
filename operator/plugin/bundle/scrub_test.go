package bundle

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/quota"
	"metastore.io/metastore/operator/member"
)

// wantScrubbed checks that "secret" is removed from a message as it appears in an object, in a log line, in another
// message, and in a truncated event.
func wantScrubbed(t *testing.T, message string) {
	t.Helper()
	line, err := json.Marshal(map[string]string{"error": message})
	if err != nil {
		t.Fatal(err)
	}
	for _, form := range []string{message, string(line), strconv.Quote(message)} {
		for length := len(form); length > 0; length-- {
			if got := scrubStoreKeysByLine(form[:length]); strings.Contains(got, "secret") {
				t.Errorf("%s is scrubbed to %s", form[:length], got)
				return
			}
		}
	}
}

func TestQuotaPressureIsScrubbed(t *testing.T) {
	const prefix = `"/secret/\", secret/"`
	for _, restricted := range []int{0, 1, 2, 9} {
		usage := member.Usage{LargestPrefix: prefix, RestrictedPrefixes: slices.Repeat([]string{prefix}, restricted)}
		pressure := quota.Pressure{UsedBytes: 900, QuotaBytes: 1000, Usage: usage}
		var conditions []metav1.Condition
		pressure.SetCondition(&conditions, &v1alpha1.MetaStoreCluster{}, metav1.Now().Time)
		wantScrubbed(t, conditions[0].Message)
	}
}

func TestLogTailLosesItsPartialLine(t *testing.T) {
	const line = `{"msg":"kept"}` + "\n"
	rest := strings.Repeat(line, maxLogTailBytes/len(line))
	for message, want := range map[string]string{
		`secret\" range_end:\"\""}` + "\n" + rest: redactedPlaceholder + "\n" + rest,
		line + rest:   line + rest,
		"panic: kept": "panic: kept",
	} {
		state := map[string]any{"message": message}
		if redactValue("terminated", state); state["message"] != want {
			t.Errorf("%.40q: got %.40q, want %.40q", message, state["message"], want)
		}
	}
}

var (
	verbPattern = regexp.MustCompile(`%[#+]?[0-9.]*[a-zA-Z%]`)
	// keyArgumentPattern matches the source code of an argument that looks like a key or a prefix.
	keyArgumentPattern = regexp.MustCompile(`(?i)(key|keys|prefix|prefixes|rangeEnd)\b`)
)

// TestEveryFormattedKeyIsScrubbed finds the messages in the source code that format a key with %q, so that new
// wording cannot bypass keyIntroPattern.
func TestEveryFormattedKeyIsScrubbed(t *testing.T) {
	// These messages quote something other than an etcd key.
	exceptions := []string{"Secret %s has none of the keys %q", "%q: %s"}
	found := 0
	inspect := func(node ast.Node) bool {
		if call, ok := node.(*ast.CallExpr); ok {
			format, message := formatWithSecretKeys(call.Args)
			isException := slices.ContainsFunc(exceptions, func(e string) bool { return strings.HasSuffix(format, e) })
			if strings.Contains(message, `"secret"`) && !isException {
				found++
				wantScrubbed(t, message)
			}
		}
		return true
	}
	for _, dir := range []string{"backup", "node", "raft", "rpc", "store", "../operator"} {
		dir = filepath.Join("../../../server", dir)
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			isTest := strings.HasSuffix(path, "_test.go") || strings.HasSuffix(filepath.Dir(path), "test")
			if err != nil || isTest || filepath.Ext(path) != ".go" {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err == nil {
				ast.Inspect(file, inspect)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if found == 0 {
		t.Error("found no message with a key")
	}
}

// formatWithSecretKeys returns the format string among a call's arguments, and its text with "secret" for each key.
func formatWithSecretKeys(args []ast.Expr) (format, message string) {
	for len(args) > 0 && !strings.Contains(format, "%") {
		format = stringConstant(args[0])
		args = args[1:]
	}
	message = verbPattern.ReplaceAllStringFunc(format, func(verb string) string {
		if verb == "%%" || len(args) == 0 {
			return verb
		}
		isKey := strings.HasSuffix(verb, "q") && keyArgumentPattern.MatchString(types.ExprString(args[0]))
		args = args[1:]
		if isKey {
			return fmt.Sprintf("%q", "secret")
		}
		return "1"
	})
	return format, message
}

// stringConstant returns the text of the string literals in a concatenation.
func stringConstant(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BinaryExpr:
		return stringConstant(e.X) + stringConstant(e.Y)
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value) // a number has no text
		return text
	}
	return ""
}
