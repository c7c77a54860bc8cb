// Package logging sets up the log of the metastore command.
package logging
