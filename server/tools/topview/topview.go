// Package topview formats a sample of a cluster's load, for `metastore top` and the dashboard.
package topview

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// View is a formatted sample. Its text contains no control characters.
type View struct {
	Summary string
	// Missing has a sentence for each member that is not in the sample.
	Missing []string
	// Columns names the values of each row.
	Columns []string
	Tables  []Table
}

// Table has at least one row.
type Table struct {
	Title string
	Rows  []Row
}

// Row is a name with a value for each of View.Columns.
type Row struct {
	Name   string
	Values []string
}

// New formats a sample.
func New(r *metastorepb.TopResponse) View {
	duration := time.Duration(max(r.DurationMillis, 1)) * time.Millisecond
	v := View{Columns: []string{"Requests/s", "Writes/s", "Errors/s", "Events/s", "In/s", "Out/s", "Mean", "Max"}}
	add := func(title, name string, l *metastorepb.TopLoad) {
		if len(v.Tables) == 0 || v.Tables[len(v.Tables)-1].Title != title {
			v.Tables = append(v.Tables, Table{Title: title})
		}
		t := &v.Tables[len(v.Tables)-1]
		t.Rows = append(t.Rows, Row{printable(name), formatLoad(l, duration.Seconds())})
	}
	// The keyspace is shown only if there is more than one.
	qualify := func(row *metastorepb.TopRow, name string) string {
		isOnlyKeyspace := len(r.Keyspaces) == 1 && r.Keyspaces[0].Keyspace != ""
		if isOnlyKeyspace || row.Keyspace == "" {
			return name
		}
		return row.Keyspace + ": " + name
	}
	for _, row := range r.Prefixes {
		add("Prefix", qualify(row, prefixName(row, r.Prefixes)), row.Load)
	}
	for _, row := range r.Clients {
		add("Client", qualify(row, cmp.Or(strings.TrimSpace(row.User+" "+row.Address), "(other)")), row.Load)
	}
	for _, row := range r.Keyspaces {
		add("Keyspace", cmp.Or(row.Keyspace, "(other)"), row.Load)
	}
	for _, m := range r.Members {
		if name := cmp.Or(m.Name, fmt.Sprintf("%x", m.Id)); m.Error == "" {
			add("Member", name, m.Load)
		} else {
			v.Missing = append(v.Missing, printable(fmt.Sprintf("Member %s is not included: %s", name, m.Error)))
		}
	}
	total := formatLoad(r.Total, duration.Seconds())
	v.Summary = fmt.Sprintf("%s requests/s and %s watch events/s on %d of %d members, sampled for %s",
		total[0], total[3], len(r.Members)-len(v.Missing), len(r.Members), duration)
	return v
}

// WriteText writes the view for a terminal. The names come last, so that a long one shifts no other row.
func (v View) WriteText(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, strings.Join(append([]string{v.Summary}, v.Missing...), "\n")) // w.Flush reports write errors
	for _, t := range v.Tables {
		fmt.Fprintf(w, "\n%s\t  %s\n", strings.ToUpper(strings.Join(v.Columns, "\t")), strings.ToUpper(t.Title))
		for _, row := range t.Rows {
			fmt.Fprintf(w, "%s\t  %s\n", strings.Join(row.Values, "\t"), row.Name)
		}
	}
	return w.Flush()
}

// prefixName marks a prefix whose row excludes other rows.
func prefixName(row *metastorepb.TopRow, all []*metastorepb.TopRow) string {
	isBelow := func(o *metastorepb.TopRow) bool {
		return o != row && o.Keyspace == row.Keyspace && strings.HasPrefix(o.Prefix, row.Prefix)
	}
	hasRowsBelow := strings.HasSuffix(row.Prefix, "/") && slices.ContainsFunc(all, isBelow)
	if row.Prefix == "" || hasRowsBelow {
		return strings.TrimPrefix(row.Prefix+" (other)", " ")
	}
	return row.Prefix
}

func formatLoad(l *metastorepb.TopLoad, seconds float64) []string {
	rate := func(n int64) string {
		if perSecond := float64(n) / seconds; n == 0 || perSecond >= 10 {
			return fmt.Sprintf("%.0f", perSecond)
		}
		return fmt.Sprintf("%.2g", float64(n)/seconds)
	}
	size := func(n int64) string { return humanize.IBytes(uint64(float64(max(n, 0)) / seconds)) }
	latency := func(micros int64) string {
		if l.GetMaxLatencyMicros() == 0 {
			return "-"
		}
		return fmt.Sprintf("%.1f ms", float64(micros)/1000)
	}
	return []string{
		rate(l.GetRequests()), rate(l.GetWrites()), rate(l.GetErrors()), rate(l.GetEvents()),
		size(l.GetReceivedBytes()), size(l.GetSentBytes()),
		latency(l.GetMeanLatencyMicros()), latency(l.GetMaxLatencyMicros()),
	}
}

// printable guards against a member that has not escaped its names.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, text)
}
