package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

const (
	writeOutFlag = "write-out"
	jsonFlag     = "json"

	formatSimple = "simple"
	formatJSON   = "json"
)

// registerOutputFlags defines the flags of a command that prints a result.
func registerOutputFlags(fs *pflag.FlagSet) {
	registerWriteOutFlag(fs)
	registerJSONFlag(fs)
}

func registerWriteOutFlag(fs *pflag.FlagSet) {
	format := outputFormat(formatSimple)
	fs.VarP(&format, writeOutFlag, "w", "Output format: simple or json.")
}

// registerJSONFlag defines --json. fs must also have --write-out.
func registerJSONFlag(fs *pflag.FlagSet) {
	fs.BoolFunc(jsonFlag, "Same as --write-out=json.", func(text string) error {
		enabled, err := strconv.ParseBool(text)
		switch {
		case err != nil:
			return err
		case enabled:
			return fs.Set(writeOutFlag, formatJSON)
		}
		return fs.Set(writeOutFlag, formatSimple)
	})
}

// outputFormat implements pflag.Value for --write-out, so that a wrong format is refused before a command changes
// anything.
type outputFormat string

func (f *outputFormat) Type() string   { return "string" }
func (f *outputFormat) String() string { return string(*f) }

func (f *outputFormat) Set(text string) error {
	// Users of etcdctl ask for a table, which the simple format already is.
	if !slices.Contains([]string{formatSimple, formatJSON, "table"}, text) {
		return errors.New("expected simple or json")
	}
	*f = outputFormat(text)
	return nil
}

func wantsJSON(cmd *cobra.Command) bool { return cmd.Flag(writeOutFlag).Value.String() == formatJSON }

// printResult prints result if JSON was requested, and otherwise the formatted text.
func printResult(cmd *cobra.Command, result any, format string, args ...any) error {
	if wantsJSON(cmd) {
		return printJSON(cmd.OutOrStdout(), result)
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), format, args...)
	return err
}

// printJSON prints each value on one line. Protobuf messages follow protobuf's JSON mapping.
func printJSON[T any](out io.Writer, all ...T) error {
	for _, item := range all {
		var value any = item
		if message, ok := value.(proto.Message); ok {
			b, err := protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(message)
			if err != nil {
				return err
			}
			value = json.RawMessage(b) // encoding this again removes protojson's random whitespace
		}
		if err := json.NewEncoder(out).Encode(value); err != nil {
			return err
		}
	}
	return nil
}
