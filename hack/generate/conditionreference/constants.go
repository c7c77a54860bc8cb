package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	constantName = regexp.MustCompile(`^(Condition|Reason)[A-Z]`)
	kindName     = regexp.MustCompile(`MetaStore\w+`)
	docLink      = regexp.MustCompile(`\[(Condition|Reason)\w+\]`)
)

// block is a const block of condition types or of reasons.
type block struct {
	// heading is empty for condition types.
	heading   string
	text      string
	kinds     []string
	constants []constant
}

type constant struct {
	name, value, meaning string
}

// readBlocks returns the blocks of the package in dir, ordered by file name and position.
func readBlocks(dir string) ([]block, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}
	var blocks []block
	fset := token.NewFileSet()
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(fset, path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, decl := range file.Decls {
			d, ok := decl.(*ast.GenDecl)
			if !ok || d.Tok != token.CONST || !slices.ContainsFunc(d.Specs, isConditionOrReason) {
				continue
			}
			b, err := parseBlock(d)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", fset.Position(d.Pos()), err)
			}
			blocks = append(blocks, b)
		}
	}
	if len(blocks) == 0 {
		return nil, fmt.Errorf("%s declares no condition types or reasons", dir)
	}
	return blocks, resolveLinks(blocks)
}

func isConditionOrReason(s ast.Spec) bool {
	return constantName.MatchString(s.(*ast.ValueSpec).Names[0].Name)
}

func parseBlock(d *ast.GenDecl) (block, error) {
	var b block
	text := d.Doc.Text()
	prefix := "Condition"
	verb := " is "
	if rest, ok := strings.CutPrefix(text, "# "); ok {
		b.heading, text, _ = strings.Cut(rest, "\n")
		prefix = "Reason"
		verb = " means that "
	}
	b.text = joinLines(text)
	firstSentence, _, _ := strings.Cut(b.text, ". ")
	b.kinds = kindName.FindAllString(firstSentence, -1)
	if len(b.kinds) == 0 || slices.ContainsFunc(b.kinds, func(k string) bool { return !slices.Contains(kinds, k) }) {
		return b, fmt.Errorf("the first sentence of the block's comment must name some of %v", kinds)
	}
	for _, spec := range d.Specs {
		s := spec.(*ast.ValueSpec)
		name := s.Names[0].Name
		if !strings.HasPrefix(name, prefix) {
			return b, fmt.Errorf("%s: reasons belong in a block with a heading, and condition types in one without", name)
		}
		meaning, ok := strings.CutPrefix(joinLines(s.Doc.Text()), name+verb)
		if !ok {
			return b, fmt.Errorf("%s: the comment must start with %q", name, name+verb)
		}
		if len(s.Values) != 1 || stringLiteral(s.Values[0]) == "" {
			return b, fmt.Errorf("%s: the value must be a string literal", name)
		}
		b.constants = append(b.constants, constant{name, stringLiteral(s.Values[0]), meaning})
	}
	return b, nil
}

// resolveLinks replaces each doc link with the value of the constant that it names.
func resolveLinks(blocks []block) (err error) {
	values := map[string]string{}
	for _, b := range blocks {
		for _, c := range b.constants {
			values["["+c.name+"]"] = c.value
		}
	}
	resolve := func(link string) string {
		if values[link] == "" {
			err = fmt.Errorf("the link %s names no constant", link)
		}
		return "`" + values[link] + "`"
	}
	for i := range blocks {
		b := &blocks[i]
		b.text = docLink.ReplaceAllStringFunc(b.text, resolve)
		for j, c := range b.constants {
			b.constants[j].meaning = docLink.ReplaceAllStringFunc(c.meaning, resolve)
		}
	}
	return err
}

// stringLiteral returns the text between the quotes of a string literal, or "" for any other expression.
func stringLiteral(e ast.Expr) string {
	if l, ok := e.(*ast.BasicLit); ok && l.Kind == token.STRING {
		return l.Value[1 : len(l.Value)-1]
	}
	return ""
}

func joinLines(text string) string { return strings.Join(strings.Fields(text), " ") }
