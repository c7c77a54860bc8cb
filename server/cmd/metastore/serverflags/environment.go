package serverflags

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

const envVarPrefix = "ETCD_"

// envVarName returns the name of the environment variable for a flag.
func envVarName(flag string) string {
	return envVarPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// readEnvironment sets flags from their environment variables, and queues a warning for each unrecognized
// ETCD_* variable.
func (f *Flags) readEnvironment(fs *pflag.FlagSet) error {
	if err := f.readEnvironmentForFlags(fs, func(*pflag.Flag) bool { return true }); err != nil {
		return err
	}
	known := map[string]bool{envVarName("version"): true, envVarName("config-file"): true}
	fs.VisitAll(func(fl *pflag.Flag) { known[envVarName(fl.Name)] = true })
	if os.Getenv(envVarName("version")) != "" {
		f.queueLogMessage(slog.LevelWarn, "cannot set special environment variable", "key", envVarName("version"))
	}
	for _, env := range os.Environ() {
		name, value, _ := strings.Cut(env, "=")
		if !strings.HasPrefix(name, envVarPrefix) || known[name] {
			continue
		}
		attrs := []any{"environment-variable", name}
		flag := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, envVarPrefix), "_", "-"))
		if replacement, _ := replacementFlag(fs, flag, value); replacement != "" {
			replacement, value, _ := strings.Cut(replacement, "=")
			attrs = append(attrs, "now", strings.TrimSuffix(envVarName(replacement)+"="+value, "="))
		}
		f.queueLogMessage(slog.LevelWarn, "unrecognized environment variable", attrs...)
	}
	return nil
}

// readEnvironmentForFlags sets the flags for which wanted returns true from their environment variables. Setting
// both a flag and its variable is an error, even with the same value, because one of the two was probably
// overlooked.
func (f *Flags) readEnvironmentForFlags(fs *pflag.FlagSet, wanted func(*pflag.Flag) bool) error {
	var errs []error
	fs.VisitAll(func(fl *pflag.Flag) {
		if !wanted(fl) || slices.Contains(commandLineOnlyFlags, fl.Name) || slices.Contains(flagsIgnoredByEtcd, fl.Name) {
			return
		}
		name := envVarName(fl.Name)
		v := os.Getenv(name)
		switch {
		case v == "":
		case fl.Changed:
			errs = append(errs, fmt.Errorf("%s=%s conflicts with --%s=%s: set only one of them", name, v, fl.Name, fl.Value))
		default:
			if err := fs.Set(fl.Name, v); err != nil {
				errs = append(errs, fmt.Errorf("%s=%s is not valid: %w", name, v, err))
				return
			}
			f.queueLogMessage(slog.LevelInfo, "recognized and used environment variable", "variable-name", name, "variable-value", v)
		}
	})
	return errors.Join(errs...)
}

// commandLineOnlyFlags lists the flags that cannot be set through the environment or a config file.
var commandLineOnlyFlags = []string{"help", "version", "config-file"}
