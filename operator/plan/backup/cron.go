package backup

import (
	"fmt"
	"time"

	"github.com/robfig/cron/v3"
)

// CronSchedule is a cron expression in a time zone.
type CronSchedule struct {
	schedule cron.Schedule
	zone     *time.Location
}

var cronParser = cron.NewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor)

// ParseCronSchedule parses a cron expression and a time zone name, which defaults to UTC. An expression that
// never fires is an error.
func ParseCronSchedule(expr, zone string) (CronSchedule, error) {
	if zone == "" {
		zone = "UTC"
	}
	location, err := time.LoadLocation(zone)
	if err != nil {
		return CronSchedule{}, fmt.Errorf(
			"spec.timeZone is %s, which is not an IANA time zone; use a name such as UTC or Europe/Berlin", zone)
	}
	schedule, err := cronParser.Parse(expr)
	if err != nil {
		return CronSchedule{}, fmt.Errorf("spec.schedule is %s, which is not a valid cron expression: %w; use an expression such as 30 "+
			"2 * * * for 02:30 every day", expr, err)
	}
	t := CronSchedule{schedule: schedule, zone: location}
	if t.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() {
		return CronSchedule{}, fmt.Errorf("spec.schedule is %s, which never matches any date", expr)
	}
	return t, nil
}

// Next returns the first scheduled time after the given time, or zero if there is none.
func (t CronSchedule) Next(after time.Time) time.Time { return t.schedule.Next(after.In(t.zone)) }

// LatestTimeBetween returns the last scheduled time in (after, until], or zero if there is none. It searches
// backwards from until in growing windows, because iterating over a year of a per-minute schedule would take
// too long.
func (t CronSchedule) LatestTimeBetween(after, until time.Time) time.Time {
	for back := time.Hour; ; back *= 4 {
		from := until.Add(-back)
		last := !from.After(after)
		if last {
			from = after
		}
		if found := t.lastTimeInRange(from, until); !found.IsZero() || last {
			return found
		}
	}
}

func (t CronSchedule) lastTimeInRange(after, until time.Time) time.Time {
	var found time.Time
	for at := t.Next(after); !at.IsZero() && !at.After(until); at = t.Next(at) {
		found = at
	}
	return found
}

// dayKey returns a string that identifies the calendar day of a time, in the schedule's time zone. weekKey
// and monthKey do the same for the ISO week and the month.
func (t CronSchedule) dayKey(at time.Time) string { return at.In(t.zone).Format(time.DateOnly) }
func (t CronSchedule) weekKey(at time.Time) string {
	year, week := at.In(t.zone).ISOWeek()
	return fmt.Sprintf("%d-W%02d", year, week)
}
func (t CronSchedule) monthKey(at time.Time) string { return at.In(t.zone).Format("2006-01") }
