package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// part is something that shrinking can omit from a run: a client operation or a fault. Omitting it changes
// the run, but the other clients and the nemesis have their own random number generators, and continue as
// before.
type part struct{ actor, number int }

// shouldOmit reports whether a part is omitted from this run, and records the part if it is not.
func (w *world) shouldOmit(who, number int) bool {
	p := part{who, number}
	if w.omitted[p] {
		return true
	}
	w.parts = append(w.parts, p)
	return false
}

// shrink searches for a smaller run that fails the same check. It omits ever smaller chunks of parts, faults
// first, and continues from each run that still fails. It stops after the given number of runs.
func shrink(failed outcome, runs int, again func(omitted map[part]bool) outcome) (smaller outcome, omitted map[part]bool) {
	omitted = map[part]bool{}
	for share := 2; runs > 0; share *= 2 {
		parts := slices.Clone(failed.parts)
		slices.SortStableFunc(parts, func(a, b part) int { return min(a.actor, 0) - min(b.actor, 0) })
		size := max(1, len(parts)/share)
		shrunk := false
		for from := 0; from < len(parts) && runs > 0; from += size {
			runs--
			try := map[part]bool{}
			for p := range omitted {
				try[p] = true
			}
			for _, p := range parts[from:min(from+size, len(parts))] {
				try[p] = true
			}
			if out := again(try); out.kind == failed.kind && len(out.parts) < len(failed.parts) {
				failed, omitted, shrunk = out, try, true
			}
		}
		if size == 1 && !shrunk {
			break
		}
	}
	return failed, omitted
}

// formatOmitted formats parts as ranges. For example, "n3-7,0:1-40" means faults 3 to 7, and operations 1 to
// 40 of the first client.
func formatOmitted(omitted map[part]bool) string {
	parts := make([]part, 0, len(omitted))
	for p := range omitted {
		parts = append(parts, p)
	}
	slices.SortFunc(parts, func(a, b part) int {
		if a.actor != b.actor {
			return a.actor - b.actor
		}
		return a.number - b.number
	})
	var text []string
	for i := 0; i < len(parts); {
		j := i + 1
		for j < len(parts) && parts[j].actor == parts[i].actor && parts[j].number == parts[j-1].number+1 {
			j++
		}
		text = append(text, fmt.Sprintf("%d:%d-%d", parts[i].actor, parts[i].number, parts[j-1].number))
		i = j
	}
	return strings.ReplaceAll(strings.Join(text, ","), "-1:", "n")
}

func parseOmitted(text string) (map[part]bool, error) {
	omitted := map[part]bool{}
	if text == "" {
		return omitted, nil
	}
	for _, s := range strings.Split(strings.ReplaceAll(text, "n", "-1:"), ",") {
		who, numbers, _ := strings.Cut(s, ":")
		from, to, _ := strings.Cut(numbers, "-")
		w, err := strconv.Atoi(who)
		if err != nil {
			return nil, err
		}
		first, err := strconv.Atoi(from)
		if err != nil {
			return nil, err
		}
		last, err := strconv.Atoi(to)
		if err != nil {
			return nil, err
		}
		for n := first; n <= last; n++ {
			omitted[part{w, n}] = true
		}
	}
	return omitted, nil
}
