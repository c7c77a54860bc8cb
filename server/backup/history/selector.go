package history

import (
	"bytes"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Selector selects single keys, and the keys under one prefix.
type Selector struct {
	Keys map[string]bool
	// HasPrefix distinguishes the empty prefix, which selects all keys, from none.
	HasPrefix bool
	Prefix    string
	// Filter, if not nil, selects among the keys under Prefix.
	Filter func(key string) bool
}

// Selects reports whether key is one of the selected keys.
func (s Selector) Selects(key []byte) bool { return s.Keys[string(key)] || s.selectsByPrefix(key) }

func (s Selector) selectsByPrefix(key []byte) bool {
	if !s.HasPrefix || !bytes.HasPrefix(key, []byte(s.Prefix)) {
		return false
	}
	return s.Filter == nil || s.Filter(string(key))
}

// FormatKey returns a key as it is, or as a Go string literal if it would not survive a terminal or a text file.
func FormatKey(key string) string {
	isUnprintable := func(r rune) bool { return !strconv.IsPrint(r) }
	isPlain := utf8.ValidString(key) && !strings.ContainsFunc(key, isUnprintable) && key == strings.TrimSpace(key)
	if !isPlain || strings.HasPrefix(key, `"`) {
		return strconv.Quote(key)
	}
	return key
}

// ParseKey is the inverse of FormatKey.
func ParseKey(text string) (string, error) {
	if strings.HasPrefix(text, `"`) {
		return strconv.Unquote(text)
	}
	return text, nil
}

func commonPrefix(a, b string) string {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return a[:n]
}
