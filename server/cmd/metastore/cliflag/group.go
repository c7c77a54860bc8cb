// Package cliflag has what the flags of a member and of all subcommands share: groups in the help text, and units
// for sizes.
package cliflag

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// HelpColumns is the maximum width of a help text.
const HelpColumns = 100

// NoEffect is the title of the group of flags that exist only for compatibility. The help text lists only their names.
const NoEffect = "etcd flags without effect"

const groupAnnotation = "group"

// Group adds the flags that register defines to fs. The help text lists them under title.
func Group(fs *pflag.FlagSet, title string, register func(*pflag.FlagSet)) {
	group := newUnsortedFlagSet()
	register(group)
	group.VisitAll(func(f *pflag.Flag) {
		_ = group.SetAnnotation(f.Name, groupAnnotation, []string{title}) // fails only for an unknown flag
		fs.AddFlag(f)
	})
}

// Usage returns the help text for the flags in fs, with a section for each group. Flags without a group come first.
// qualifier is appended to each title.
func Usage(fs *pflag.FlagSet, qualifier string) string {
	const ungrouped = "Flags"
	titles := []string{ungrouped}
	groups := map[string]*pflag.FlagSet{ungrouped: newUnsortedFlagSet()}
	fs.VisitAll(func(f *pflag.Flag) {
		title := slices.Concat(f.Annotations[groupAnnotation], []string{ungrouped})[0]
		if groups[title] == nil {
			groups[title] = newUnsortedFlagSet()
			titles = append(titles, title)
		}
		groups[title].AddFlag(withHelpType(f))
	})
	var text strings.Builder
	for _, title := range titles {
		if !groups[title].HasAvailableFlags() {
			continue
		}
		text.WriteString("\n" + title + qualifier + ":\n")
		if title == NoEffect {
			text.WriteString(listNames(groups[title]))
		} else {
			text.WriteString(groups[title].FlagUsagesWrapped(HelpColumns))
		}
	}
	return text.String()
}

func listNames(fs *pflag.FlagSet) string {
	var names []string
	fs.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, "--"+f.Name)
		}
	})
	return Wrap("  ", names)
}

// Wrap returns label followed by words, on lines that fit the help text and are indented to the first word.
func Wrap(label string, words []string) string {
	var text strings.Builder
	line := label
	for _, word := range words {
		if len(line)+len(word) > HelpColumns {
			text.WriteString(strings.TrimRight(line, " ") + "\n")
			line = strings.Repeat(" ", len(label))
		}
		line += word + " "
	}
	return text.String() + strings.TrimRight(line, " ") + "\n"
}

func newUnsortedFlagSet() *pflag.FlagSet {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	fs.SortFlags = false
	return fs
}
