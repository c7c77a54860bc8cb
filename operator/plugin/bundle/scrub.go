package bundle

import (
	"encoding/json"
	"regexp"
	"strings"
)

// redactedPlaceholder is the placeholder for redacted content.
const redactedPlaceholder = "REMOVED"

const (
	// keyIntroPattern matches the words after which the server and the operator quote an etcd key or a prefix. Wording
	// that a release has used stays in this list, because the plugin also collects from older clusters.
	// TestEveryFormattedKeyIsScrubbed checks the list against the source code.
	keyIntroPattern = `\b((?:key|range_end|attach|prefix|prefix is|growth under|keys, such as)(?:: ?| ))`
	// quotedPattern matches a quoted string, even if its closing quote was cut off.
	quotedPattern = `"(?:[^"\\]|\\.)*(?:"|\\?$)`
	// maxLogTailBytes is how much of a failed container's log the kubelet copies into the termination message.
	maxLogTailBytes = 2048
)

var (
	// quotedKeyPattern matches a quoted etcd key, or a list of them.
	quotedKeyPattern = regexp.MustCompile(keyIntroPattern + quotedPattern + `(?:, ` + quotedPattern + `)*`)
	// escapedQuotedKeyPattern matches an etcd key in a message that was itself quoted, so that the key's
	// quotes are escaped. The end of such a key is ambiguous, so the match extends to the end of the text.
	escapedQuotedKeyPattern = regexp.MustCompile(`(?s)` + keyIntroPattern + `\\+".*`)
	// keyFieldPattern matches a field of a log line or an audit record that holds a key or a part of one. The name
	// of a lock or an election is the prefix of its keys.
	keyFieldPattern = regexp.MustCompile(
		`("(?:key|range-end|rangeEnd|prefix)":|"details":\{"name":)` + quotedPattern)
	jsonStringPattern = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
)

// scrubStoreKeys replaces the etcd keys that a log line or error message quotes with a placeholder.
func scrubStoreKeys(text string) string {
	if !strings.Contains(text, `"`) {
		return text
	}
	return escapedQuotedKeyPattern.ReplaceAllString(quotedKeyPattern.ReplaceAllString(text, "${1}"+redactedPlaceholder),
		"${1}"+redactedPlaceholder)
}

// scrubStoreKeysByLine replaces the quoted etcd keys in each line of text with a placeholder. If a line ends
// with a JSON object, the object remains valid JSON.
func scrubStoreKeysByLine(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		line, hasEnd := strings.CutSuffix(line, "\n")
		line = keyFieldPattern.ReplaceAllString(line, `${1}"`+redactedPlaceholder+`"`)
		if i := strings.IndexByte(line, '{'); i >= 0 && !strings.Contains(line[:i], `"`) && json.Valid([]byte(line[i:])) {
			out.WriteString(line[:i] + jsonStringPattern.ReplaceAllStringFunc(line[i:], scrubJSONString))
		} else {
			out.WriteString(scrubStoreKeys(line))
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
		return `"` + redactedPlaceholder + `"`
	}
	clean := scrubStoreKeys(text)
	if clean == text {
		return literal
	}
	out, _ := json.Marshal(clean) // encoding a string cannot fail
	return string(out)
}

// dropPartialFirstLine removes the first line of a termination message if the kubelet may have cut off its start.
// Such a line can begin in the middle of a key, which no pattern recognizes.
func dropPartialFirstLine(message string) string {
	first, _, _ := strings.Cut(message, "\n")
	isComplete := strings.HasPrefix(first, "{") && json.Valid([]byte(first))
	if len(message) < maxLogTailBytes || isComplete {
		return message
	}
	return redactedPlaceholder + message[len(first):]
}

// prefixSeriesPattern matches a line of metrics that has a key prefix as a label.
var prefixSeriesPattern = regexp.MustCompile(`(?m)^\w+\{(.*,)?prefix=".*\n?`)

// dropPrefixSeries removes the series that name a part of a key from a page of metrics.
func dropPrefixSeries(page []byte) []byte { return prefixSeriesPattern.ReplaceAll(page, nil) }
