package main

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/sys/shell"
)

// connectionArgs returns the connection flags that cmd was given, each after a space, for a command that a message
// advises. Without them, that command would go to the local member, which may belong to another cluster. A password
// is replaced with a prompt.
func connectionArgs(cmd *cobra.Command) string {
	var args strings.Builder
	prompt := false
	for _, name := range connectionFlagNames {
		f := cmd.Flag(name)
		if f == nil || !f.Changed {
			continue
		}
		value := flagText(f)
		if name == "user" {
			if isUserFromEnvironment(value) {
				continue
			}
			value, _, prompt = strings.Cut(value, ":")
		}
		args.WriteString(" --" + name + "=" + shell.Quote(value))
	}
	if prompt || cmd.Flags().Changed(passwordStdinFlag) {
		args.WriteString(" --" + passwordStdinFlag)
	}
	return args.String()
}

var trailingAdvicePattern = regexp.MustCompile(`run: metastore [\w =.-]+$`)

// completeAdvice adds connectionArgs to an error that ends with "run: metastore ...". A member that advises a command
// cannot know how its client has connected.
func completeAdvice(cmd *cobra.Command, err error) error {
	if err == nil {
		return nil
	}
	// A replica passes on the advice of a source that runs 0.4.0, which is not meant for the replica's cluster.
	isForSource := strings.Contains(err.Error(), "members of the source")
	if !trailingAdvicePattern.MatchString(err.Error()) || isForSource {
		return err
	}
	return fmt.Errorf("%w%s", err, connectionArgs(cmd))
}
