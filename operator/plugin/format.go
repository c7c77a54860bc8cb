package plugin

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/dustin/go-humanize"
	"k8s.io/apimachinery/pkg/util/duration"
)

// emptyCell is printed in a table cell that has no value.
const emptyCell = "-"

// textTable holds rows of cells that are printed in aligned columns.
type textTable [][]string

func (t *textTable) addRow(cells ...string) { *t = append(*t, cells) }

func (t textTable) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	for _, row := range t {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = replaceControlChars(cell)
		}
		// The error can be ignored here, because Flush returns any write error.
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	return w.Flush()
}

// replaceControlChars replaces control characters with spaces. Messages can contain untrusted text, which
// must not inject terminal escape sequences.
func replaceControlChars(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}

func cellOrDash(text string) string { return cmp.Or(text, emptyCell) }

func formatSize(bytes int64) string { return humanize.IBytes(uint64(max(bytes, 0))) }

// formatUsage formats a size together with its share of the quota.
func formatUsage(bytes, quotaBytes int64) string {
	if quotaBytes <= 0 {
		return formatSize(bytes)
	}
	return fmt.Sprintf("%s of %s (%.0f %%)", formatSize(bytes), formatSize(quotaBytes), 100*float64(bytes)/float64(quotaBytes))
}

// formatRelativeTime formats t relative to now, such as "in 5m" or "2h ago".
func formatRelativeTime(t time.Time) string {
	if left := time.Until(t); left > 0 {
		return "in " + duration.HumanDuration(left)
	}
	return duration.HumanDuration(time.Since(t)) + " ago"
}

var shellSafeWordPattern = regexp.MustCompile(`^[A-Za-z0-9_@%+=:,./-]+$`)

// shellQuote quotes a word for the user's shell, if necessary.
func shellQuote(word string) string {
	if shellSafeWordPattern.MatchString(word) {
		return word
	}
	if runtime.GOOS == "windows" { // cmd.exe supports only double quotes
		return `"` + word + `"`
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
