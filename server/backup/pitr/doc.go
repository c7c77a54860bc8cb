// Package pitr writes and reads change archives.
package pitr
