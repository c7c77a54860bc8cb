// Command conditionreference generates the reference page of condition types and reasons from the Condition
// and Reason constants of the API package.
//
// The first sentence of a const block's comment names the custom resources that the block belongs to. A block
// of reasons also starts with a doc comment heading, which becomes its heading on the page. A constant's
// comment starts with "ConditionX is" or "ReasonX means that", and [ReasonX] stands for a constant's value.
package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

const pageHeader = "# Conditions and reasons\n\n" +
	"`make generate` generates this page from the constants in `api/v1alpha1`.\n\n" +
	"It lists the condition types of each custom resource, and the reasons that the operator can set, with what to do " +
	"where you need to act. A condition's message has the details; `kubectl describe` shows it.\n"

// kinds lists the custom resources in page order.
var kinds = []string{"MetaStoreCluster", "MetaStoreKeyspace", "MetaStoreBackup", "MetaStoreBackupSchedule", "MetaStoreRestore"}

var fieldPath = regexp.MustCompile(`\b(spec|status)(\.[a-z]\w*)+`)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: conditionreference OUTPUT API_DIRECTORY")
		os.Exit(2)
	}
	if err := write(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "conditionreference:", err)
		os.Exit(1)
	}
}

func write(page, dir string) error {
	blocks, err := readBlocks(dir)
	if err != nil {
		return err
	}
	return os.WriteFile(page, []byte(render(blocks)), 0o644)
}

// render returns the page. A block of reasons is printed under the first resource that it names, and the
// other resources link to it.
func render(blocks []block) string {
	var out strings.Builder
	out.WriteString(pageHeader)
	for _, kind := range kinds {
		var types []constant
		var own []block
		var links []string
		for _, b := range blocks {
			switch {
			case !slices.Contains(b.kinds, kind):
			case b.heading == "":
				types = append(types, b.constants...)
			case b.kinds[0] == kind:
				own = append(own, b)
			default:
				links = append(links, fmt.Sprintf("[%s](#%s)", b.heading, strings.ReplaceAll(strings.ToLower(b.heading), " ", "-")))
			}
		}
		fmt.Fprintf(&out, "\n## %s\n", kind)
		writeTable(&out, "Condition", types)
		if len(links) > 0 {
			fmt.Fprintf(&out, "\nThe reasons in these sections also apply: %s.\n", strings.Join(links, ", "))
		}
		for _, b := range own {
			fmt.Fprintf(&out, "\n### %s\n\n%s\n", b.heading, markdown(b.text))
			writeTable(&out, "Reason", b.constants)
		}
	}
	return out.String()
}

func writeTable(out *strings.Builder, column string, rows []constant) {
	fmt.Fprintf(out, "\n| %s | Meaning |\n| --- | --- |\n", column)
	for _, c := range rows {
		meaning := markdown(c.meaning)
		fmt.Fprintf(out, "| `%s` | %s |\n", c.value, strings.ToUpper(meaning[:1])+meaning[1:])
	}
}

// markdown formats the field paths in text as code.
func markdown(text string) string { return fieldPath.ReplaceAllString(text, "`$0`") }
