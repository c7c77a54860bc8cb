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

const variablePrefix = "ETCD_"

// variable is the environment variable of a flag.
func variable(flag string) string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// readEnvironment sets the flags that were not given from the environment, and notes
// unknown variables for the log.
func (f *Flags) readEnvironment(fs *pflag.FlagSet) error {
	if err := f.readEnvironmentOf(fs, func(string) bool { return true }); err != nil {
		return err
	}
	known := map[string]bool{variable("version"): true, variable("config-file"): true}
	fs.VisitAll(func(fl *pflag.Flag) { known[variable(fl.Name)] = true })
	if os.Getenv(variable("version")) != "" {
		f.note(slog.LevelWarn, "cannot set special environment variable", "key", variable("version"))
	}
	for _, env := range os.Environ() {
		name, value, _ := strings.Cut(env, "=")
		if !strings.HasPrefix(name, variablePrefix) || known[name] {
			continue
		}
		attrs := []any{"environment-variable", name}
		flag := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, variablePrefix), "_", "-"))
		if now, _ := successor(fs, flag, value); now != "" {
			now, value, _ := strings.Cut(now, "=")
			attrs = append(attrs, "now", strings.TrimSuffix(variable(now)+"="+value, "="))
		}
		f.note(slog.LevelWarn, "unrecognized environment variable", attrs...)
	}
	return nil
}

// readEnvironmentOf sets the flags for which wanted is true. If a flag is given, too,
// its variable is refused, even with the same value: one of the two was forgotten.
func (f *Flags) readEnvironmentOf(fs *pflag.FlagSet, wanted func(name string) bool) error {
	var errs []error
	fs.VisitAll(func(fl *pflag.Flag) {
		if !wanted(fl.Name) || slices.Contains(notFromEnvironment, fl.Name) || slices.Contains(retired, fl.Name) {
			return
		}
		name := variable(fl.Name)
		v := os.Getenv(name)
		switch {
		case v == "":
		case fl.Changed:
			errs = append(errs, fmt.Errorf("%s=%s and --%s=%s are both given: only one of them is allowed", name, v, fl.Name, fl.Value))
		default:
			if err := fs.Set(fl.Name, v); err != nil {
				errs = append(errs, fmt.Errorf("%s=%s is not valid: %w", name, v, err))
				return
			}
			f.note(slog.LevelInfo, "recognized and used environment variable", "variable-name", name, "variable-value", v)
		}
	})
	return errors.Join(errs...)
}

// notFromEnvironment lists the flags that work only on the command line.
var notFromEnvironment = []string{"help", "version", "config-file"}
