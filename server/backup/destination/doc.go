// Package destination stores objects in a local directory or an S3-compatible bucket.
package destination
