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
	var text strings.Builder
	line := " "
	fs.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		name := " --" + f.Name
		if len(line)+len(name) > HelpColumns {
			text.WriteString(line + "\n")
			line = " "
		}
		line += name
	})
	return text.String() + line + "\n"
}

func newUnsortedFlagSet() *pflag.FlagSet {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	fs.SortFlags = false
	return fs
}
