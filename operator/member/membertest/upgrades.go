package membertest

import (
	"context"

	"metastore.io/metastore/operator/member"
)

// NewestLevel is the newest feature level that fake members support.
const NewestLevel = 9

// SetUpgradeFinished sets whether the cluster uses NewestLevel, as it does at first, or the level below.
func (f *Fake) SetUpgradeFinished(finished bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.upgradeUnfinished = !finished
}

// FeatureLevels implements member.UpgradeAdmin.
func (f *Fake) FeatureLevels(context.Context, []string) (member.FeatureLevels, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	levels := member.FeatureLevels{Used: NewestLevel, Supported: NewestLevel}
	if f.upgradeUnfinished {
		levels.Used--
	}
	return levels, nil
}

// FinishUpgrade implements member.UpgradeAdmin.
func (f *Fake) FinishUpgrade(context.Context, []string) (uint32, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("finish upgrade"); err != nil {
		return 0, err
	}
	f.upgradeUnfinished = false
	f.record("finish upgrade")
	return NewestLevel, nil
}
