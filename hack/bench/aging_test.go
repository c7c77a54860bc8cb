package main

import "testing"

func TestOnlySustainedGrowthFailsToLevelOff(t *testing.T) {
	for _, test := range []struct {
		name   string
		points []float64
		want   bool
	}{
		{"warm-up", []float64{10, 40, 70, 90, 100, 100, 101, 102, 102, 103}, true},
		{"sawtooth", []float64{100, 150, 200, 100, 150, 200, 100, 150, 200, 100}, true},
		{"one spike", []float64{100, 100, 100, 100, 100, 100, 100, 100, 100, 300}, true},
		{"small counts", []float64{5, 5, 5, 5, 5, 5, 5, 8, 8, 8}, true},
		{"leak", []float64{110, 120, 130, 140, 150, 160, 170, 180, 190, 200}, false},
		{"leak with outliers", []float64{110, 120, 130, 140, 150, 160, 300, 190, 200, 90}, false},
		{"late growth", []float64{100, 100, 100, 100, 100, 100, 100, 100, 130, 160}, false},
	} {
		if got := levelsOff(test.points, 4); got != test.want {
			t.Errorf("%s: got %t, want %t", test.name, got, test.want)
		}
	}
}
