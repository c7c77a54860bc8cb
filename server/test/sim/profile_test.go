package sim

import "metastore.io/metastore/server/raft/driver"

// profile holds the parameters of a run. Each seed disables some kinds of faults, so that the others are also
// tested in their absence.
type profile struct {
	voters int
	txns   bool // transactions on several keys
	// keyspaces enables keyspaces other than the default one.
	keyspaces bool
	// groups is the number of additional Raft groups.
	groups int
	// moves enables keyspace moves between groups.
	moves bool
	// restores enables in-place restores of keyspaces.
	restores bool
	// checkWALReclaim adds a final phase in which only the first group writes.
	checkWALReclaim bool
	// drift is the maximum deviation of a clock's rate from 1.
	drift    float64
	duration int64
	tick     int64
	preVote  bool

	clients, keys, watchers int
	// pause is the mean time between two operations of a client.
	pause int64

	// delay is the mean message latency, and sync is the mean duration of a disk sync.
	delay, sync             int64
	dropRate, duplicateRate float64
	// lateRate is the fraction of messages with a much higher latency.
	lateRate float64

	snapshotEntries, catchUpEntries uint64
	segmentBytes, cacheBytes        int64
	// logLimits may make apply wait for flushes.
	logLimits                      driver.LogLimits
	outboxEvents, replayBytes      int
	compactRows, minCheckpointKeys int

	// faultInterval is the mean time between two faults. weights has the relative frequency of each kind.
	faultInterval int64
	weights       []int
	// electNewMember ends the fault phase with world.electNewMember.
	electNewMember bool
	// trial runs after all other faults. It may be nil.
	trial *trial
}

const electionTicks = 10

func newProfile(w *world) profile {
	pick := func(values ...int) int { return values[w.rng.IntN(len(values))] }
	p := profile{
		voters:   pick(1, 3, 3, 3, 3, 5),
		duration: w.between(8*second, 20*second),
		tick:     100 * millisecond,
		preVote:  w.chance(0.8),
		clients:  pick(2, 3, 4, 6),
		keys:     pick(1, 2, 3, 5),
		watchers: pick(1, 2, 3),
		pause:    int64(pick(20, 50, 100)) * millisecond,
		delay:    int64(pick(200, 1000, 5000, 20000)),
		sync:     int64(pick(100, 1000, 10000)),

		snapshotEntries:   uint64(pick(5, 20, 60, 200)),
		catchUpEntries:    uint64(pick(0, 1, 5, 20)),
		segmentBytes:      int64(pick(4, 8, 16)) << 10,
		cacheBytes:        int64(pick(1, 1<<20)),
		outboxEvents:      pick(1, 4, 1000),
		replayBytes:       pick(1, 200, 1<<20),
		compactRows:       pick(1, 3, 100),
		minCheckpointKeys: pick(1, 20),
		faultInterval:     int64(pick(150, 400, 1000)) * millisecond,
	}
	p.txns = w.chance(0.4)
	if w.chance(0.4) {
		p.drift = float64(pick(1, 10)) / 100
	}
	if w.chance(0.6) {
		p.dropRate = float64(pick(1, 5, 10)) / 100
	}
	if w.chance(0.6) {
		p.duplicateRate = float64(pick(1, 5, 10)) / 100
	}
	if w.chance(0.6) {
		p.lateRate = float64(pick(1, 5)) / 100
	}
	p.electNewMember = w.chance(0.2)
	p.keyspaces = w.chance(0.8)
	p.restores = p.keyspaces && w.chance(0.6)
	if p.keyspaces && w.chance(0.4) {
		p.groups = pick(1, 1, 2)
		p.moves = w.chance(0.7)
		if p.checkWALReclaim = w.chance(0.3); p.checkWALReclaim {
			p.segmentBytes = 4 << 10
		}
	}
	if w.chance(0.3) {
		most := int64(pick(200, 1000, 5000))
		p.logLimits = driver.LogLimits{FlushThresholdBytes: most / 4, MaxCatchUpBytes: most / 4, MaxUnflushedBytes: most}
	}
	for _, d := range faults {
		weight := d.weight
		if w.chance(0.3) {
			weight = 0
		}
		if p.groups > 0 && d.name == "members" {
			weight = 5 * d.weight // Additional groups have to follow each change.
		}
		p.weights = append(p.weights, weight)
	}
	p.chooseTrial(w)
	return p
}

// pageBytes disables the WAL's padding in some runs, as in older releases. Padding erases the stale records that
// directly follow the log's end.
func (p profile) pageBytes() int64 {
	if p.segmentBytes <= 8<<10 {
		return 1
	}
	return 512
}
