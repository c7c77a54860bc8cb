package raftgroup

import (
	"fmt"
	"log/slog"
)

// raftLogger adapts slog to raft.Logger. Fatal and Panic both panic, because they signal a violated invariant
// after which the member must not continue.
type raftLogger struct{ logger *slog.Logger }

func (r raftLogger) Debug(v ...any)              { r.logger.Debug(fmt.Sprint(v...)) }
func (r raftLogger) Debugf(f string, v ...any)   { r.logger.Debug(fmt.Sprintf(f, v...)) }
func (r raftLogger) Info(v ...any)               { r.logger.Debug(fmt.Sprint(v...)) }
func (r raftLogger) Infof(f string, v ...any)    { r.logger.Debug(fmt.Sprintf(f, v...)) }
func (r raftLogger) Warning(v ...any)            { r.logger.Warn(fmt.Sprint(v...)) }
func (r raftLogger) Warningf(f string, v ...any) { r.logger.Warn(fmt.Sprintf(f, v...)) }
func (r raftLogger) Error(v ...any)              { r.logger.Error(fmt.Sprint(v...)) }
func (r raftLogger) Errorf(f string, v ...any)   { r.logger.Error(fmt.Sprintf(f, v...)) }
func (r raftLogger) Fatal(v ...any)              { panic(fmt.Sprint(v...)) }
func (r raftLogger) Fatalf(f string, v ...any)   { panic(fmt.Sprintf(f, v...)) }
func (r raftLogger) Panic(v ...any)              { panic(fmt.Sprint(v...)) }
func (r raftLogger) Panicf(f string, v ...any)   { panic(fmt.Sprintf(f, v...)) }
