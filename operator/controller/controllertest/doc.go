// Package controllertest contains the envtest specs of all controllers. They form one Ginkgo suite so that
// the API server starts only once, and they use package controller the way the operator's main package does.
//
// The API server, the StatefulSet and Job controllers and the garbage collector are real. This package fakes
// the kubelet, and package membertest fakes the members.
//
// TestController runs the happy path of each controller, and TestSoakController runs all other specs. Logic
// that a unit test in operator/plan can check does not belong here.
package controllertest
