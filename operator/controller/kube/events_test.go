package kube

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestTruncateKeepsValidUTF8(t *testing.T) {
	for _, text := range []string{
		"short", strings.Repeat("a", maxEventNoteBytes), strings.Repeat("a", 2000), strings.Repeat("ä", 2000),
		"a" + strings.Repeat("ä", 2000),
	} {
		got := truncateUTF8(text, maxEventNoteBytes)
		if len(got) > maxEventNoteBytes || !utf8.ValidString(got) || len(text) <= maxEventNoteBytes && got != text {
			t.Errorf("%d bytes became %d: %.20q", len(text), len(got), got)
		}
		if len(text) > maxEventNoteBytes && (len(got) < maxEventNoteBytes-4 || !strings.HasSuffix(got, "...")) {
			t.Errorf("%d bytes became %d", len(text), len(got))
		}
	}
}
