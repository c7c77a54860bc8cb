package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"metastore.io/metastore/server/backup/history"
	"metastore.io/metastore/server/backup/keyrecovery"
)

// maxListedUntouchedKeys limits the rows for keys that a plan leaves alone without a problem.
const maxListedUntouchedKeys = 20

func printRecoveryPlan(out io.Writer, p *keyrecovery.Plan) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, describeCoverage(p.Coverage)) // w.Flush reports any write error
	if len(p.Items) > 0 {
		fmt.Fprintln(w, "ACTION\tREVISION\tSIZE\tDELETED\tKEY")
	}
	untouched := map[keyrecovery.Action]int{}
	for _, i := range p.Items {
		if !i.Writes() && i.Action != keyrecovery.Refuse {
			untouched[i.Action]++
		}
		if untouched[i.Action] > maxListedUntouchedKeys {
			continue
		}
		deleted := "-"
		if i.DeletedAt.IsSet() {
			deleted = strings.TrimPrefix(i.DeletedAt.String(), "revision ")
		}
		key := history.FormatKey(i.Key)
		if i.Reason != "" {
			key += " (" + i.Reason + ")"
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\n", i.Action, i.Revision, formatSize(int64(i.SizeBytes)), deleted, key)
	}
	for _, action := range []keyrecovery.Action{keyrecovery.Unchanged, keyrecovery.Keep, keyrecovery.Skip} {
		if n := untouched[action] - maxListedUntouchedKeys; n > 0 {
			fmt.Fprintf(w, "%s\t\t\t\tand %d more, which --json lists\n", action, n)
		}
	}
	for _, warning := range p.Warnings {
		fmt.Fprintf(w, "Warning: %s.\n", warning)
	}
	fmt.Fprintf(w, "Plan: %d to create, %d to overwrite, %d left as they are, %d skipped, %d refused.\n",
		p.Count(keyrecovery.Create), p.Count(keyrecovery.Overwrite), p.Count(keyrecovery.Unchanged, keyrecovery.Keep),
		p.Count(keyrecovery.Skip), p.Count(keyrecovery.Refuse))
	return w.Flush()
}

// printRecoveryOutcome ends the output. recordFile is empty if the plan was not applied.
func printRecoveryOutcome(out io.Writer, p *keyrecovery.Plan, recordFile string) error {
	var text strings.Builder
	written, unknown := 0, 0
	for _, i := range p.Items {
		switch i.Outcome {
		case keyrecovery.Written:
			written++
		case keyrecovery.Unknown:
			unknown++
		case keyrecovery.Conflict:
			fmt.Fprintf(&text, "Not written, because it changed meanwhile: %s\n", history.FormatKey(i.Key))
		case keyrecovery.Lost:
			written++
			fmt.Fprintf(&text, "Written, but Kubernetes deleted it again: %s\n", history.FormatKey(i.Key))
		}
	}
	planned := p.Count(keyrecovery.Create, keyrecovery.Overwrite)
	switch {
	case recordFile == "-":
		fmt.Fprintf(&text, "Wrote %d of %d keys.\n", written, planned)
	case recordFile != "":
		fmt.Fprintf(&text, "Wrote %d of %d keys. The record is %s.\n", written, planned, recordFile)
	case planned > 0 && len(p.Blockers) == 0:
		text.WriteString("Nothing was written. Add --apply to write the keys.\n")
	}
	if unknown > 0 {
		fmt.Fprintf(&text, "The writes of %d more were not confirmed.\n", unknown)
	}
	if written > 0 && p.HasKubernetesObjects() {
		text.WriteString("Once kube-controller-manager has run for a minute, repeat the command without --apply: " +
			"a key that is still to create was deleted again.\n")
	}
	_, err := io.WriteString(out, text.String())
	return err
}

func printRecoveryJSON(out io.Writer, p *keyrecovery.Plan, recordFile string) error {
	type itemJSON struct {
		Key       string              `json:"key"`
		Action    keyrecovery.Action  `json:"action"`
		Reason    string              `json:"reason,omitempty"`
		Revision  int64               `json:"revision"`
		SizeBytes int                 `json:"sizeBytes"`
		Deleted   history.Point       `json:"deleted,omitzero"`
		Outcome   keyrecovery.Outcome `json:"outcome,omitempty"`
	}
	items := []itemJSON{}
	for _, i := range p.Items {
		items = append(items, itemJSON{history.FormatKey(i.Key), i.Action, i.Reason, i.Revision, i.SizeBytes, i.DeletedAt, i.Outcome})
	}
	return printJSON(out, map[string]any{
		"coverage": p.Coverage,
		"keys":     items,
		"warnings": append([]string{}, p.Warnings...),
		"blockers": append([]string{}, p.Blockers...),
		"record":   recordFile,
	})
}

// incompleteRecoveryError returns an error unless all selected keys are, or can be, as the user asked.
func incompleteRecoveryError(p *keyrecovery.Plan) error {
	failed := 0
	for _, i := range p.Items {
		if i.Action == keyrecovery.Refuse || i.Outcome == keyrecovery.Conflict || i.Outcome == keyrecovery.Lost {
			failed++
		}
	}
	switch {
	case len(p.Blockers) > 0:
		return fmt.Errorf("%w: %s", keyrecovery.ErrBlocked, strings.Join(p.Blockers, "; "))
	case len(p.Items) == 0:
		return errors.New("what was read has no value of the selected keys; read an older source with --from and --name")
	case p.Count(keyrecovery.Skip) == len(p.Items):
		return errors.New("all selected keys are skipped")
	case failed > 0:
		return fmt.Errorf("%d of the keys cannot be recovered", failed)
	}
	return nil
}
