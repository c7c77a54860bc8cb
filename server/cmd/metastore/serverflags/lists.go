package serverflags

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/client/pkg/v3/types"

	"metastore.io/metastore/server/node/config"
)

// listAnnotation marks the comma-separated flags, which a config file may give as YAML sequences.
const listAnnotation = "list"

// listVar defines a comma-separated flag that is stored unparsed.
func listVar(fs *pflag.FlagSet, p *string, name, value, usage string) {
	fs.StringVar(p, name, value, usage)
	annotate(fs.Lookup(name), listAnnotation)
}

// parsedListVar defines a comma-separated flag whose final value parseLists converts with parse and stores in p.
func parsedListVar[T any](
	f *Flags, fs *pflag.FlagSet, p *[]T, parse func(flag, list string) ([]T, error), name, value, usage string,
) {
	var list string
	listVar(fs, &list, name, value, usage)
	f.listParsers = append(f.listParsers, func() (err error) {
		*p, err = parse(name, list)
		return err
	})
}

func (f *Flags) urlListVar(fs *pflag.FlagSet, p *[]url.URL, name, value, usage string) {
	parsedListVar(f, fs, p, config.ParseURLs, name, value, usage)
}

func (f *Flags) nameListVar(fs *pflag.FlagSet, p *[]string, name, value, usage string) {
	parsedListVar(f, fs, p, parseNames, name, value, usage)
}

// featureGatesVar defines the flag that sets Config.FeatureGates.
func (f *Flags) featureGatesVar(fs *pflag.FlagSet, name, usage string) {
	var list string
	annotate(fs.VarPF(featureGatesValue{&list}, name, "", usage), listAnnotation)
	f.listParsers = append(f.listParsers, func() error {
		gates := f.cfg.FeatureGates
		if err := gates.Set(strings.Join(append(f.legacyFeatureGates, splitList(list)...), ",")); err != nil {
			return fmt.Errorf("--%s=%s is not valid: %w; expected NAME=true|false pairs for these gates: %s",
				name, list, err, strings.Join(gates.KnownFeatures(), ", "))
		}
		return nil
	})
}

// parseLists stores the lists in f.cfg. It runs once all sources are merged, so that a value that is overridden need
// not be valid, and all invalid ones are reported together.
func (f *Flags) parseLists() error {
	var errs []error
	for _, parse := range f.listParsers {
		errs = append(errs, parse())
	}
	return errors.Join(errs...)
}

// parseNames rejects a value such as ",", because an empty allowlist would allow everyone.
func parseNames(flag, list string) ([]string, error) {
	names := splitList(list)
	if len(names) == 0 && list != "" {
		return nil, invalidFlagError(flag, list, "a list with at least one name")
	}
	return names, nil
}

// parseEndpoints accepts any list. The client of the endpoints validates them.
func parseEndpoints(_, list string) ([]string, error) { return splitList(list), nil }

// parseCORSOrigins parses a list of URLs, or "*".
func parseCORSOrigins(flag, list string) ([]string, error) {
	if list == "" || list == "*" {
		return splitList(list), nil
	}
	urls, err := types.NewURLs(splitList(list))
	if err != nil {
		return nil, fmt.Errorf("--%s=%s is not valid: %w; expected * or URLs with a scheme, host and port",
			flag, list, err)
	}
	return slices.Compact(urls.StringSlice()), nil
}

// splitList splits a comma-separated list and drops empty elements.
func splitList(list string) (parts []string) {
	for _, part := range strings.Split(list, ",") {
		if part = strings.TrimSpace(part); part != "" {
			parts = append(parts, part)
		}
	}
	return parts
}
