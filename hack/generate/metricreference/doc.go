// Package metricreference generates the reference page that lists every metric. The generator is a golden test,
// because only tests may import both the server and the operator. With -update, the test writes the page.
package metricreference
