// Package failure classifies the errors of backup, restore and archiver commands.
//
// An error carries a Reason, which the command writes to --result-file. The operator uses the reason to
// decide whether a retry can help, so the values are a released interface. The code that is closest to the
// cause assigns the reason, and WithReason does not override it.
package failure
