package main

import (
	"cmp"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// command is the parsed --help output of a command.
type command struct {
	name        string // The name includes the parent commands, as in "metastore backup take".
	summary     string // The summary is the command's line in its parent's help.
	description string
	usage       []string
	examples    []string
	flags       []flag // Inherited flags are omitted.
	subcommands []*command
}

type flag struct{ name, shorthand, valueType, defaultValue, usage, group string }

var (
	// flagLine matches a line of pflag's FlagUsages. A boolean flag has no type, and a zero default is omitted.
	flagLine = regexp.MustCompile(
		`^  (?:(-\w), |    )(--[\w.-]+)(?:\[=true\|false\]| (\w+)(?:\[=".*?"\])?)?  +(.*?)(?: \(default (".*"|\[\S*\]|true|-?\d\S*)\))?$`)

	// lineWrap matches the line break and indentation within a flag's wrapped description.
	lineWrap = regexp.MustCompile(`\n {8,}`)
	// The --help output of the server depends on the build in one place. The manual describes a build with RocksDB.
	withRocksDB = strings.NewReplacer(` This binary was built without RocksDB. (default "memory")`, ` (default "rocksdb")`)
)

// readCommand runs binary with args and --help, and does the same for each subcommand. name is the name under
// which users run the binary.
func readCommand(name, binary string, args ...string) (*command, error) {
	c := &command{name: strings.Join(append([]string{name}, args...), " ")}
	run := exec.Command(binary, slices.Concat(args, []string{"--help"})...)
	run.Env = []string{}
	out, err := run.Output()
	if err != nil {
		return nil, fmt.Errorf("%s --help: %w", c.name, err)
	}
	description, sections, ok := strings.Cut(withRocksDB.Replace(lineWrap.ReplaceAllString(string(out), " ")), "\nUsage:\n")
	if !ok {
		return nil, fmt.Errorf("%s --help has no usage section", c.name)
	}
	c.description = strings.TrimSpace(description)
	heading := "Usage:"
	for _, line := range strings.Split(sections, "\n") {
		text := strings.TrimSpace(line)
		switch {
		case text == "":
		case !strings.HasPrefix(line, " "):
			heading = text
		case heading == "Usage:":
			c.usage = append(c.usage, text)
		case heading == "Examples:":
			c.examples = append(c.examples, text)
		case heading == "Flags:" || strings.HasSuffix(heading, " flags:"):
			m := flagLine.FindStringSubmatch(line)
			if m == nil {
				return nil, fmt.Errorf("%s --help: cannot parse the flag %q", c.name, text)
			}
			if m[2] != "--help" && m[2] != "--version" {
				c.flags = append(c.flags, flag{
					name:         m[2],
					shorthand:    m[1],
					valueType:    cmp.Or(m[3], "bool"),
					usage:        m[4],
					defaultValue: plainDefault(m[5]),
					group:        strings.TrimSuffix(heading, ":"),
				})
			}
		case strings.HasSuffix(strings.ToLower(strings.TrimSuffix(heading, ":")), " commands"):
			word, summary, _ := strings.Cut(text, " ")
			if word == "help" {
				continue
			}
			sub, err := readCommand(name, binary, slices.Concat(args, []string{word})...)
			if err != nil {
				return nil, err
			}
			sub.summary = strings.TrimSpace(summary)
			c.subcommands = append(c.subcommands, sub)
		}
	}
	return c, nil
}

// plainDefault removes the quotes of a string and the brackets of a list.
func plainDefault(text string) string {
	if s, err := strconv.Unquote(text); err == nil {
		return s
	}
	return strings.Trim(text, "[]")
}

// hoistCommonFlags moves the flags that all of c's subcommands define identically to c.
func (c *command) hoistCommonFlags() {
	if len(c.subcommands) < 2 {
		return
	}
	common := c.subcommands[0].flags
	for _, sub := range c.subcommands {
		common = intersection(common, sub.flags)
	}
	c.flags = append(c.flags, common...)
	for _, sub := range c.subcommands {
		sub.flags = difference(sub.flags, common)
	}
}

// word returns the last word of the command's name.
func (c *command) word() string { return c.name[strings.LastIndex(c.name, " ")+1:] }

func intersection(a, b []flag) []flag { return difference(a, difference(a, b)) }

func difference(a, b []flag) []flag {
	return slices.DeleteFunc(slices.Clone(a), func(f flag) bool { return slices.Contains(b, f) })
}
