package hack

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// soakTest matches the declaration of a soak test, and its first line if that is the required call.
var soakTest = regexp.MustCompile(`(?m)^func (TestSoak\w+)\(.*\n(\tprereq\.Soak\(t\)\n)?`)

// The name keeps a soak test out of `make test`, and the call out of `go test ./...`.
func TestLongTestsSkipWithoutMake(t *testing.T) {
	found := 0
	for _, l := range readImports(t, "..") {
		if !l.test || l.target != "testing" {
			continue
		}
		source, err := os.ReadFile(filepath.Join("..", l.file))
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range soakTest.FindAllSubmatch(source, -1) {
			found++
			if len(match[2]) == 0 {
				t.Errorf("%s: %s must start with prereq.Soak(t)", l.file, match[1])
			}
		}
	}
	if found == 0 {
		t.Error("no soak test was found")
	}
}
