// Command commandreference generates the reference page that lists every command and flag. Its input is the
// --help output of the binaries, because their command trees are in main packages, which cannot be imported.
package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const pageHeader = "# Commands and flags\n\n" +
	"This page lists every command and flag of [`metastore`](#metastore), [`metastore-operator`](#metastore-operator) and " +
	"[`kubectl metastore`](#kubectl-metastore); `make generate` generates it from their `--help` output. " +
	"Every command accepts `--help`, and `metastore` and `kubectl metastore` accept `--version`. " +
	"An empty default means the empty string, 0 or false, unless the description says otherwise.\n"

// ignoredFlagLine matches a flag and its reason in the help topic ignored-flags.
var ignoredFlagLine = regexp.MustCompile(`(?m)^  (--\S+): (.*)$`)

// minSharedFlags is the number of flags that a command must share with an earlier one to link to it. Fewer
// flags are easier to read when they are repeated.
const minSharedFlags = 3

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: commandreference OUTPUT BINARY_DIR")
		os.Exit(2)
	}
	if err := write(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "commandreference:", err)
		os.Exit(1)
	}
}

func write(file, binaryDir string) error {
	topic, err := exec.Command(filepath.Join(binaryDir, "metastore"), "help", "ignored-flags").Output()
	if err != nil {
		return fmt.Errorf("metastore help ignored-flags: %w", err)
	}
	p := page{ignoredFlagsHelp: string(topic)}
	p.WriteString(pageHeader)
	for _, b := range []struct{ name, file string }{
		{"metastore", "metastore"}, {"metastore-operator", "operator"}, {"kubectl metastore", "kubectl-metastore"},
	} {
		root, err := readCommand(b.name, filepath.Join(binaryDir, b.file))
		if err != nil {
			return err
		}
		p.documented = nil
		p.writeCommand(root, 2)
	}
	return os.WriteFile(file, p.Bytes(), 0o644)
}

type page struct {
	bytes.Buffer
	ignoredFlagsHelp string
	// documented holds the commands of the current binary that are already written, each with only the flags
	// in its own table.
	documented []command
}

// writeCommand writes the section of a command, with a heading of the given level, and those of its subcommands.
func (p *page) writeCommand(c *command, level int) {
	fmt.Fprintf(p, "\n%s %s\n\n%s\n", strings.Repeat("#", level), c.name, paragraphs(c.description))
	switch c.name {
	case "metastore":
		p.writeSubcommandLinks(c)
		p.writeExamples(c)
		p.writeServerFlags(c.flags)
	case "metastore ctl":
		p.writeEtcdctlCommands(c)
		return
	case "metastore completion": // cobra adds this command, and documents it at length for each shell
		fmt.Fprintf(p, "\nThe shells are %s.\n", subcommandWords(c))
		return
	default:
		c.hoistCommonFlags()
		if len(c.subcommands) > 0 {
			p.writeSubcommandLinks(c)
		} else {
			p.writeCodeBlock(c.usage)
		}
		p.writeExamples(c)
		p.writeFlags(c)
	}
	for _, sub := range c.subcommands {
		p.writeCommand(sub, level+1)
	}
}

func (p *page) writeExamples(c *command) {
	if len(c.examples) > 0 {
		p.WriteString("\nExamples:\n")
		p.writeCodeBlock(c.examples)
	}
}

func (p *page) writeCodeBlock(lines []string) {
	fmt.Fprintf(p, "\n```text\n%s\n```\n", strings.Join(lines, "\n"))
}

func (p *page) writeSubcommandLinks(c *command) {
	var links []string
	for _, sub := range c.subcommands {
		links = append(links, link(sub.word(), sub))
	}
	fmt.Fprintf(p, "\nSubcommands: %s.\n", strings.Join(links, ", "))
}

func (p *page) writeServerFlags(flags []flag) {
	p.WriteString("\n### Server flags\n\nIn a binary built without RocksDB, `--storage-engine` defaults to `memory`.\n")
	for len(flags) > 0 {
		title := flags[0].group
		group := slices.DeleteFunc(slices.Clone(flags), func(f flag) bool { return f.group != title })
		if title != "Flags" {
			fmt.Fprintf(p, "\n#### %s\n", title)
		}
		p.writeFlagTable(group)
		flags = difference(flags, group)
	}
	p.WriteString("\n### Flags without effect\n\nThe server accepts these etcd flags, so that existing configurations keep working. " +
		"It also accepts the obsolete flags that etcd itself ignores.\n\n| Flag | Why it has no effect |\n| --- | --- |\n")
	for _, m := range ignoredFlagLine.FindAllStringSubmatch(p.ignoredFlagsHelp, -1) {
		fmt.Fprintf(p, "| `%s` | %s |\n", m[1], escape(m[2]))
	}
}

// writeEtcdctlCommands only lists the commands, because etcd documents them.
func (p *page) writeEtcdctlCommands(c *command) {
	p.WriteString("\n| Command | Subcommands | Description |\n| --- | --- | --- |\n")
	for _, sub := range c.subcommands {
		summary, _, _ := strings.Cut(sub.summary, ". Use `")
		fmt.Fprintf(p, "| `%s` | %s | %s |\n", sub.word(), subcommandWords(sub), escape(strings.TrimSuffix(summary, ".")))
	}
}

// writeFlags writes a table of the command's flags, with links in place of those that an earlier table has.
func (p *page) writeFlags(c *command) {
	own := c.flags
	var links []string
	for _, earlier := range p.documented {
		shared := intersection(own, earlier.flags)
		if len(shared) < minSharedFlags {
			continue
		}
		var names []string
		for _, f := range shared {
			names = append(names, f.name)
		}
		links = append(links, fmt.Sprintf("\nFlags shared with %s: %s.\n", link(earlier.name, &earlier), codeList(names)))
		own = difference(own, shared)
	}
	p.documented = append(p.documented, command{name: c.name, flags: own})
	if len(c.flags) > 0 && len(c.subcommands) > 0 {
		p.WriteString("\nAll subcommands accept the following flags.\n")
	}
	if len(own) > 0 {
		p.writeFlagTable(own)
	}
	p.WriteString(strings.Join(links, ""))
}

func (p *page) writeFlagTable(flags []flag) {
	p.WriteString("\n| Flag | Type | Default | Description |\n| --- | --- | --- | --- |\n")
	for _, f := range flags {
		fmt.Fprintf(p, "| %s | %s | %s | %s |\n", codeList([]string{f.name, f.shorthand}), f.valueType,
			codeList([]string{f.defaultValue}), escape(f.usage))
	}
}

func subcommandWords(c *command) string {
	var words []string
	for _, sub := range c.subcommands {
		words = append(words, sub.word())
	}
	return codeList(words)
}

// codeList formats the nonempty words as a comma-separated list of code spans.
func codeList(words []string) string {
	var spans []string
	for _, w := range words {
		if w != "" {
			spans = append(spans, "`"+w+"`")
		}
	}
	return strings.Join(spans, ", ")
}

func link(text string, c *command) string {
	return fmt.Sprintf("[`%s`](#%s)", text, strings.ReplaceAll(c.name, " ", "-"))
}

// paragraphs converts a description that is wrapped for a terminal to Markdown.
func paragraphs(text string) string {
	all := strings.Split(strings.TrimSuffix(text, ".")+".", "\n\n")
	for i, paragraph := range all {
		all[i] = escape(strings.Join(strings.Fields(paragraph), " "))
	}
	return strings.Join(all, "\n\n")
}

// escape escapes the characters of plain text that GitHub would interpret as Markdown, HTML or math.
var escape = strings.NewReplacer("|", `\|`, "*", `\*`, "<", `\<`, "$", `\$`).Replace
