// Package shell quotes the arguments of the commands that messages advise.
package shell

import (
	"regexp"
	"strings"
)

var plainWordPattern = regexp.MustCompile(`^[\w./:,@-]+$`)

// Quote returns text that a POSIX shell reads as exactly this word.
func Quote(word string) string {
	if plainWordPattern.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
