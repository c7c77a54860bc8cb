// Command protobuf generates Go code next to the given .proto files:
//
//	protobuf ROOT FILE...
//
// Each FILE is relative to ROOT. The command does not need protoc: it compiles the files itself, and runs the
// two plugins that go.mod lists as tools.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/protoutil"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/pluginpb"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: protobuf ROOT FILE...")
		os.Exit(2)
	}
	if err := generate(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "protobuf:", err)
		os.Exit(1)
	}
}

func generate(root string, files []string) error {
	c := protocompile.Compiler{
		Resolver:       protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{root}}),
		SourceInfoMode: protocompile.SourceInfoStandard, // preserves comments
	}
	compiled, err := c.Compile(context.Background(), files...)
	if err != nil {
		return err
	}
	r := &pluginpb.CodeGeneratorRequest{FileToGenerate: files, Parameter: proto.String("paths=source_relative")}
	for _, f := range compiled {
		addWithImports(r, f)
	}
	for _, plugin := range []string{"protoc-gen-go", "protoc-gen-go-grpc"} {
		if err := run(plugin, r, root); err != nil {
			return fmt.Errorf("%s: %w", plugin, err)
		}
	}
	return nil
}

// addWithImports adds a file to the request, unless it is already there. Plugins require each file to follow
// the files that it imports.
func addWithImports(r *pluginpb.CodeGeneratorRequest, file protoreflect.FileDescriptor) {
	for _, added := range r.ProtoFile {
		if added.GetName() == file.Path() {
			return
		}
	}
	imports := file.Imports()
	for i := range imports.Len() {
		addWithImports(r, imports.Get(i).FileDescriptor)
	}
	r.ProtoFile = append(r.ProtoFile, protoutil.ProtoFromFileDescriptor(file))
}

// run sends the request to a protoc plugin, and writes the files that the plugin returns.
func run(plugin string, r *pluginpb.CodeGeneratorRequest, root string) error {
	in, err := proto.Marshal(r)
	if err != nil {
		return err
	}
	cmd := exec.Command("go", "tool", plugin)
	cmd.Stdin = bytes.NewReader(in)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return err
	}
	answer := &pluginpb.CodeGeneratorResponse{}
	if err := proto.Unmarshal(out, answer); err != nil {
		return err
	}
	if answer.Error != nil {
		return errors.New(answer.GetError())
	}
	for _, f := range answer.File {
		if err := os.WriteFile(filepath.Join(root, f.GetName()), []byte(f.GetContent()), 0o644); err != nil {
			return err
		}
	}
	return nil
}
