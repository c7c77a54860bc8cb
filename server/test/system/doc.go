// Package system has the tests of whole clusters: of members that come, go, check
// users or find corrupt data, and of clusters under faults, whose members are killed,
// paused, cut off, without power or room, behind, upgraded, or asked for more than they
// can give. Clients check all answers meanwhile. make test-system runs a little of each;
// make faults, overload, large and upgrade-test run much more of the faults.
//
// It holds tests alone. Package member runs the members.
package system
