package bundle

import (
	"encoding/json"
	"regexp"
	"strings"
)

// removed is the placeholder for redacted content.
const removed = "REMOVED"

// keyLabelPattern matches the words that precede a key in the server's output. The server prints keys in
// slow-request logs and in some errors, always as a Go-quoted string after one of these words.
const keyLabelPattern = `\b((?:key|range_end|attach):? ?)`

var (
	// quotedKey matches a quoted key, even if it is truncated.
	quotedKey = regexp.MustCompile(keyLabelPattern + `"(?:[^"\\]|\\.)*(?:"|\\?$)`)
	// doubleQuotedKey matches a key in text that was quoted a second time. The end of such a key is
	// ambiguous, so the match extends to the end of the text.
	doubleQuotedKey = regexp.MustCompile(`(?s)` + keyLabelPattern + `\\+".*`)
	jsonString      = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
)

// scrub removes the store's keys from text.
func scrub(text string) string {
	if !strings.Contains(text, `"`) {
		return text
	}
	return doubleQuotedKey.ReplaceAllString(quotedKey.ReplaceAllString(text, "${1}"+removed), "${1}"+removed)
}

// scrubStoreKeysByLine applies scrubStoreKeys to each line of text. If a line ends with a JSON object, the
// object remains valid JSON.
func scrubLines(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		line, hasEnd := strings.CutSuffix(line, "\n")
		if i := strings.IndexByte(line, '{'); i >= 0 && !strings.Contains(line[:i], `"`) && json.Valid([]byte(line[i:])) {
			out.WriteString(line[:i] + jsonString.ReplaceAllStringFunc(line[i:], scrubJSONString))
		} else {
			out.WriteString(scrub(line))
		}
		if hasEnd {
			out.WriteByte('\n')
		}
	}
	return out.String()
}

func scrubJSONString(literal string) string {
	var text string
	if err := json.Unmarshal([]byte(literal), &text); err != nil {
		return `"` + removed + `"`
	}
	clean := scrub(text)
	if clean == text {
		return literal
	}
	out, _ := json.Marshal(clean) // encoding a string cannot fail
	return string(out)
}
