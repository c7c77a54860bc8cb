// Package membership contains the rules for Raft membership changes, as pure functions: whether a
// change is safe for the quorum, whether a learner can be promoted, and which change brings a
// group closer to the membership of the first group. Package driver gathers the inputs on the
// leader and proposes the changes.
package membership
