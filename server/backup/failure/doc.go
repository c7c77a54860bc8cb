// Package failure classifies the errors of backups and restores.
package failure
