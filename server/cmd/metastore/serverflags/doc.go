// Package serverflags builds the configuration of a member.
package serverflags
