package logging

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/logutil"
	"go.uber.org/zap"
	"go.uber.org/zap/exp/zapslog"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zapgrpc"
	"google.golang.org/grpc/grpclog"
	"gopkg.in/natefinch/lumberjack.v2"
)

const (
	OutputDefault = "default" // is stderr
	OutputStderr  = "stderr"
	OutputStdout  = "stdout"
	OutputJournal = "systemd/journal"

	FormatJSON      = "json"
	FormatConsole   = "console"
	DefaultLevel    = "info"
	DefaultRotation = `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`
)

// logOptions are the flags about logging.
type Options struct {
	Level, Format, Outputs string
	Rotate                 bool
	Rotation               string // JSON, of lumberjack's fields
}

// logs is one log with two interfaces: the server writes to slog, etcd's libraries to
// zap. Lines look like etcd's: level, ts, caller and msg come first.
type Loggers struct {
	Slog *slog.Logger
	Zap  *zap.Logger
}

func New(o Options) (Loggers, error) {
	level, err := zapcore.ParseLevel(o.Level)
	if err != nil {
		return Loggers{}, refuse("log-level", o.Level, "debug, info, warn, error, dpanic, panic or fatal")
	}
	encoder := zapcore.NewJSONEncoder(logutil.DefaultZapLoggerConfig.EncoderConfig)
	switch o.Format {
	case FormatJSON, "":
	case FormatConsole:
		encoder = zapcore.NewConsoleEncoder(logutil.DefaultZapLoggerConfig.EncoderConfig)
	default:
		return Loggers{}, refuse("log-format", o.Format, "json or console")
	}
	sink, err := o.open(lostLinesIn(encoder))
	if err != nil {
		return Loggers{}, err
	}
	log.SetOutput(openOutput(os.Stderr, lostLines)) // for libraries that know no other log
	core := zapcore.NewCore(encoder, sink, level)
	l := Loggers{
		Zap:  zap.New(core, zap.AddCaller(), zap.ErrorOutput(sink)),
		Slog: slog.New(zapslog.NewHandler(core, zapslog.WithCaller(true), zapslog.AddStacktraceAt(slog.Level(math.MaxInt)))),
	}
	if level == zapcore.DebugLevel {
		grpclog.SetLoggerV2(zapgrpc.NewLogger(l.Zap))
	} else {
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
	}
	return l, nil
}

// lostLines makes the line that reports lost lines if there is no log.
func lostLines(lost int) []byte { return fmt.Appendf(nil, "metastore: %d lines were lost\n", lost) }

// lostLinesIn makes the same line in the log's format.
func lostLinesIn(encoder zapcore.Encoder) func(lost int) []byte {
	return func(lost int) []byte {
		e := zapcore.Entry{
			Level: zapcore.WarnLevel, Time: time.Now(), Caller: zapcore.NewEntryCaller(runtime.Caller(0)),
			Message: "lines of this log were lost, since they could not be written",
		}
		text, err := encoder.Clone().EncodeEntry(e, []zapcore.Field{zap.Int("lines", lost)})
		if err != nil {
			return lostLines(lost)
		}
		return text.Bytes()
	}
}

// open opens the outputs. Each may hang without stopping the others. tell makes the
// line about lost lines.
func (o Options) open(tell func(lost int) []byte) (zapcore.WriteSyncer, error) {
	names := slices.Compact(slices.Sorted(slices.Values(strings.Split(o.Outputs, ","))))
	alone := len(names) == 1
	if slices.Contains(names, "/dev/null") {
		return zapcore.AddSync(io.Discard), nil
	}
	file, err := o.rotated(names)
	if err != nil {
		return nil, err
	}
	var sinks []zapcore.WriteSyncer
	for _, name := range names {
		var sink io.Writer
		switch {
		case name == OutputStderr, name == OutputDefault && alone, name == "" && alone:
			sink = os.Stderr
		case name == OutputStdout:
			sink = os.Stdout
		case name == OutputJournal && alone:
			//nolint:staticcheck // SA1019: it stays in the 3.7 line that this builds with
			if sink, err = logutil.NewJournalWriter(os.Stderr); err != nil {
				return nil, fmt.Errorf("--log-outputs=%s: %w", o.Outputs, err)
			}
		case name == OutputDefault, name == OutputJournal, name == "":
			return nil, refuse("log-outputs", o.Outputs, "default or systemd/journal alone, or stdout, stderr and files with commas between,")
		case file != nil:
			file.Filename = name
			sink = file
		default:
			if sink, err = openLogFile(name); err != nil {
				return nil, fmt.Errorf("--log-outputs=%s: %w", o.Outputs, err)
			}
		}
		sinks = append(sinks, openOutput(sink, tell))
	}
	return zapcore.NewMultiWriteSyncer(sinks...), nil
}

// openLogFile opens a file to append to it. A named pipe is opened for reading, too:
// otherwise the start would wait until somebody reads it.
func openLogFile(name string) (io.Writer, error) {
	if info, err := os.Stat(name); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		return os.OpenFile(name, os.O_RDWR, 0)
	}
	sink, _, err := zap.Open(name)
	return sink, err
}

// rotated returns the settings of the rotating log file, without its name; nil: no file
// rotates.
func (o Options) rotated(names []string) (*lumberjack.Logger, error) {
	if !o.Rotate {
		return nil, nil
	}
	files := 0
	for _, n := range names {
		if n != OutputDefault && n != OutputStderr && n != OutputStdout && n != OutputJournal && n != "" {
			files++
		}
	}
	if files != 1 {
		return nil, refuse("log-outputs", o.Outputs, "exactly one file, with --enable-log-rotation,")
	}
	l := &lumberjack.Logger{}
	if err := json.Unmarshal([]byte(o.Rotation), l); err != nil {
		var syntax *json.SyntaxError
		var wrong *json.UnmarshalTypeError
		switch {
		case errors.As(err, &syntax):
			err = fmt.Errorf("improperly formatted log rotation config: %w", err)
		case errors.As(err, &wrong):
			err = fmt.Errorf("invalid log rotation config: %w", err)
		}
		return nil, fmt.Errorf("--log-rotation-config-json=%s is not valid: %w; JSON such as %s is allowed", o.Rotation, err, DefaultRotation)
	}
	return l, nil
}

// stderrLogger returns the logger for the subcommands.
func NewStderr(level string) (*slog.Logger, error) {
	l, err := New(Options{Level: level, Outputs: OutputStderr})
	return l.Slog, err
}

// tellFatal logs why the process ends. Scripts look for a line of the level fatal, as etcd writes it.
func LogFatal(l *zap.Logger, err error) {
	l.WithOptions(zap.WithFatalHook(goesOn{}), zap.WithCaller(false)).Fatal("the member ends", zap.Error(err))
}

// goesOn leaves it to main to end the process, with its exit code.
type goesOn struct{}

// OnWrite implements zapcore.CheckWriteHook.
func (goesOn) OnWrite(*zapcore.CheckedEntry, []zapcore.Field) {}

func refuse(flag string, value any, allowed string) error {
	return fmt.Errorf("--%s=%v is not valid: %s is allowed", flag, value, allowed)
}

// WriteExitMessage queues the last line of the process for standard error, even if the queue is full.
func WriteExitMessage(text string) { openOutput(os.Stderr, lostLines).WriteLast(text) }
