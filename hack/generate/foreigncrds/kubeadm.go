package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"reflect"
	"strings"
)

var kubeadm = source{"k8s.io/kubernetes", "v1.37.2", []string{"cmd/kubeadm/app/apis/kubeadm/v1beta4/types.go"}}

// writeKubeadmFields lists the fields of kubeadm's ClusterConfiguration. It parses the Go source of the
// types, because importing them would make all of Kubernetes a dependency.
func writeKubeadmFields(dir string) error {
	module, err := kubeadm.download()
	if err != nil {
		return err
	}
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(module, kubeadm.files[0]), nil, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	all := structTypes{}
	for node := range ast.Preorder(file) {
		if spec, ok := node.(*ast.TypeSpec); ok {
			all[spec.Name.Name], _ = spec.Type.(*ast.StructType)
		}
	}
	root := all["ClusterConfiguration"]
	if root == nil {
		return errors.New("type ClusterConfiguration not found")
	}
	header := fmt.Sprintf("# The fields of ClusterConfiguration in %s of %s@%s (Apache-2.0).\n# Written by `make foreign-kinds`.\n",
		kubeadm.files[0], kubeadm.module, kubeadm.version)
	return os.WriteFile(filepath.Join(dir, "kubeadm-fields.txt"), []byte(header+all.fields("", root)), 0o644)
}

// structTypes maps the type names in a file to their definitions. Types that are not structs map to nil.
type structTypes map[string]*ast.StructType

// fields returns one line per field, with its YAML path and its Go type.
func (all structTypes) fields(prefix string, s *ast.StructType) string {
	var out strings.Builder
	for _, f := range s.Fields.List {
		name := ""
		if f.Tag != nil {
			name, _, _ = strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
		}
		typeName := strings.TrimPrefix(types.ExprString(f.Type), "*")
		switch inner := all[typeName]; {
		case typeName == "metav1.TypeMeta":
			out.WriteString("apiVersion string\nkind string\n")
		case inner == nil:
			fmt.Fprintf(&out, "%s%s %s\n", prefix, name, typeName)
		case name == "": // embedded
			out.WriteString(all.fields(prefix, inner))
		default:
			out.WriteString(all.fields(prefix+name+".", inner))
		}
	}
	return out.String()
}
