package kube

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestTruncateKeepsValidUTF8(t *testing.T) {
	for _, text := range []string{"short", strings.Repeat("a", maxNoteBytes), strings.Repeat("a", 2000), strings.Repeat("ä", 2000), "a" + strings.Repeat("ä", 2000)} {
		got := truncate(text, maxNoteBytes)
		if len(got) > maxNoteBytes || !utf8.ValidString(got) || len(text) <= maxNoteBytes && got != text {
			t.Errorf("%d bytes became %d: %.20q", len(text), len(got), got)
		}
		if len(text) > maxNoteBytes && (len(got) < maxNoteBytes-4 || !strings.HasSuffix(got, "...")) {
			t.Errorf("%d bytes became %d", len(text), len(got))
		}
	}
}
