package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"metastore.io/metastore/server/backup/history"
	"metastore.io/metastore/server/backup/keyrecovery"
	"metastore.io/metastore/server/backup/kubeobject"
)

const recoverLongHelp = `Write old values of keys back into the live store, without rolling back other keys. The
command prints a plan, and writes only with --apply. By default, each missing key gets its
last value before the deletion. It never deletes a key, and it is safe to repeat.

This is for emergencies: Kubernetes objects are written past kube-apiserver's validation,
admission and audit log.` + historySourceHelp

// kubernetesStagePause is the time for the caches of kube-apiserver and its controllers to see an object.
const kubernetesStagePause = 2 * time.Second

// recoverFlags holds the flags of the recover command.
type recoverFlags struct {
	historyFlags
	options                    keyrecovery.Options
	keysFile, recordFile, root string
	apply                      bool
}

func newRecoverCommand() *cobra.Command {
	f := &recoverFlags{}
	cmd := &cobra.Command{Use: "recover [KEY]", Short: "Bring back a key, a prefix or a Kubernetes namespace", Long: recoverLongHelp}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		selectors := len(args)
		for _, name := range []string{"prefix", "keys-from", "kubernetes-namespace"} {
			if cmd.Flags().Changed(name) {
				selectors++
			}
		}
		switch {
		case selectors != 1 || len(args) == 1 && args[0] == "":
			return usageError(errors.New("specify exactly one of KEY, --prefix, --keys-from and --kubernetes-namespace"))
		case f.recordFile == "-" && wantsJSON(cmd):
			return usageError(errors.New("--record=- cannot be combined with JSON output"))
		}
		return nil
	}
	fs := cmd.Flags()
	fs.StringVar(&f.query.Prefix, "prefix", "", "Recover the keys that start with this prefix.")
	fs.StringVar(&f.keysFile, "keys-from", "", "Recover the keys in this file, one per line, or - for standard input.")
	fs.StringVar(&f.options.Namespace, "kubernetes-namespace", "", "Recover a namespace as it was before its deletion started.")
	fs.BoolVar(&f.apply, "apply", false, "Write the keys of the plan.")
	fs.BoolVar(&f.options.Overwrite, "overwrite", false, "Also replace keys that exist.")
	fs.StringVar(&f.recordFile, "record", "", "File to which the written keys and replaced values are appended, or - for "+
		"standard output (default: metastore-recover-TIME.jsonl).")
	fs.StringVar(&f.root, "kubernetes-root", "/registry", "The --etcd-prefix of kube-apiserver.")
	fs.BoolVar(&f.options.ControllerManagerStopped, "controller-manager-stopped", false,
		"Confirm that a kube-controller-manager without leader election is stopped.")
	fs.BoolVar(&f.options.AllowUnknownEncryptionKey, "allow-unknown-encryption-key", false,
		"Write Kubernetes objects even if no live object uses their encryption key.")
	f.register(fs, "Ignore the keys that were deleted before this point.", "Write the values that the keys had at this point.")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return f.run(cmd, true, func(ctx context.Context, source history.Source, live history.Live) error {
			if err := f.selectKeys(cmd, args); err != nil {
				return usageError(err)
			}
			o := f.options
			o.Query = f.query
			o.Source = source
			o.Live = live
			o.Root = kubeobject.NewRoot(f.root)
			o.StagePause = kubernetesStagePause
			plan, err := keyrecovery.NewPlan(ctx, o)
			if err != nil {
				return err
			}
			return f.execute(ctx, cmd, plan)
		})
	}
	return cmd
}

func (f *recoverFlags) selectKeys(cmd *cobra.Command, args []string) (err error) {
	f.query.HasPrefix = f.query.Prefix != ""
	if len(args) == 1 {
		f.query.Keys = map[string]bool{args[0]: true}
	}
	if f.keysFile == "" {
		return nil
	}
	in := cmd.InOrStdin()
	if f.keysFile != "-" {
		file, err := os.Open(f.keysFile)
		if err != nil {
			return fmt.Errorf("--keys-from: %w", err)
		}
		defer func() { _ = file.Close() }() // a close error is harmless after only reading
		in = file
	}
	if f.query.Keys, err = readKeyList(in); err != nil {
		return fmt.Errorf("--keys-from=%s: %w", f.keysFile, err)
	}
	return nil
}

// maxKeyLineBytes limits a line of --keys-from.
const maxKeyLineBytes = 4 << 20

// readKeyList reads one key per line, as history.FormatKey writes it, in UTF-8 or in UTF-16 with a byte order mark.
func readKeyList(in io.Reader) (map[string]bool, error) {
	keys := map[string]bool{}
	lines := bufio.NewScanner(transform.NewReader(in, unicode.BOMOverride(transform.Nop)))
	lines.Buffer(nil, maxKeyLineBytes)
	for n := 1; lines.Scan(); n++ {
		key, err := history.ParseKey(strings.TrimSpace(lines.Text()))
		if err != nil {
			return nil, fmt.Errorf("line %d starts with a quote, but is not a Go string literal", n)
		}
		if key != "" {
			keys[key] = true
		}
	}
	if len(keys) == 0 {
		return nil, cmp.Or(lines.Err(), errors.New("the file has no keys"))
	}
	return keys, lines.Err()
}

// execute prints the plan and, with --apply, writes it.
func (f *recoverFlags) execute(ctx context.Context, cmd *cobra.Command, plan *keyrecovery.Plan) (err error) {
	out := cmd.OutOrStdout()
	if f.recordFile == "-" {
		out = cmd.ErrOrStderr()
	}
	if !wantsJSON(cmd) {
		if err := printRecoveryPlan(out, plan); err != nil {
			return err
		}
	}
	if f.apply && len(plan.Blockers) == 0 && plan.Count(keyrecovery.Create, keyrecovery.Overwrite) > 0 {
		record, closeRecord, openErr := f.openRecord(cmd)
		if openErr != nil {
			return fmt.Errorf("nothing was written, because the record cannot be created; choose another file with --record: %w", openErr)
		}
		if err = errors.Join(plan.Apply(ctx, record), closeRecord()); err != nil {
			err = fmt.Errorf("%w; it is safe to repeat the command", err)
		}
	} else {
		f.recordFile = ""
	}
	if wantsJSON(cmd) {
		err = errors.Join(err, printRecoveryJSON(out, plan, f.recordFile))
	} else {
		err = errors.Join(err, printRecoveryOutcome(out, plan, f.recordFile))
	}
	return cmp.Or(err, incompleteRecoveryError(plan))
}

func (f *recoverFlags) openRecord(cmd *cobra.Command) (r *keyrecovery.Record, closeRecord func() error, err error) {
	if f.recordFile == "-" {
		nothing := func() error { return nil }
		return &keyrecovery.Record{Writer: cmd.OutOrStdout(), Sync: nothing}, nothing, nil
	}
	f.recordFile = cmp.Or(f.recordFile, "metastore-recover-"+time.Now().UTC().Format("20060102-150405")+".jsonl")
	file, err := os.OpenFile(f.recordFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, nil, err
	}
	return &keyrecovery.Record{Writer: file, Sync: file.Sync}, file.Close, nil
}
