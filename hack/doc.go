// Package hack holds the tests of the repository itself: the import layers of ARCHITECTURE.md, the
// top-level entries, module versions, and the scripts behind `make run`. Nothing in it ships.
package hack
