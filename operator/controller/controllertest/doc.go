// Package controllertest holds the tests of all controllers together: one ginkgo suite, so
// that its API server starts once. They use package controller as the operator's main does.
//
// The API server and the controllers of StatefulSets, Jobs and garbage are real. The kubelet
// is imitated here, and the members by package membertest.
//
// TestController runs the main path of each controller, and TestSoakController all other specs. A
// decision that a planner test can check does not belong here.
package controllertest
