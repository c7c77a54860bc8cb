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

// These constants are the values and defaults of the logging flags.
const (
	OutputDefault = "default" // "default" is equivalent to "stderr"
	OutputStderr  = "stderr"
	OutputStdout  = "stdout"
	OutputJournal = "systemd/journal"

	FormatJSON            = "json"
	FormatConsole         = "console"
	DefaultLevel          = "info"
	DefaultRotationConfig = `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`
)

// Options holds the values of the logging flags.
type Options struct {
	Level, Format, Outputs string
	EnableRotation         bool
	RotationConfigJSON     string // the fields of a lumberjack.Logger, as JSON
}

// Loggers provides two interfaces to the same log: Slog for the server, and Zap for etcd's libraries. As in
// etcd, each line starts with the fields level, ts, caller and msg.
type Loggers struct {
	Slog *slog.Logger
	Zap  *zap.Logger
}

// New opens the log outputs and returns the loggers. It also redirects the standard logger and gRPC's logger.
func New(o Options) (Loggers, error) {
	level, err := zapcore.ParseLevel(o.Level)
	if err != nil {
		return Loggers{}, invalidFlagError("log-level", o.Level, "debug, info, warn, error, dpanic, panic or fatal")
	}
	encoder := zapcore.NewJSONEncoder(logutil.DefaultZapLoggerConfig.EncoderConfig)
	switch o.Format {
	case FormatJSON, "":
	case FormatConsole:
		encoder = zapcore.NewConsoleEncoder(logutil.DefaultZapLoggerConfig.EncoderConfig)
	default:
		return Loggers{}, invalidFlagError("log-format", o.Format, "json or console")
	}
	sink, err := o.openOutputs(newDropNoticeFormatter(encoder))
	if err != nil {
		return Loggers{}, err
	}
	log.SetOutput(openOutput(os.Stderr, formatPlainDropNotice)) // some libraries use the standard logger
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

// formatPlainDropNotice returns a plain-text line that reports how many log lines were dropped.
func formatPlainDropNotice(dropped int) []byte {
	return fmt.Appendf(nil, "metastore: %d log lines were dropped\n", dropped)
}

// newDropNoticeFormatter returns a function that uses encoder to build the log entry reporting how many lines
// were dropped.
func newDropNoticeFormatter(encoder zapcore.Encoder) func(dropped int) []byte {
	return func(dropped int) []byte {
		e := zapcore.Entry{
			Level: zapcore.WarnLevel, Time: time.Now(), Caller: zapcore.NewEntryCaller(runtime.Caller(0)),
			Message: "log lines were dropped because the output could not be written",
		}
		text, err := encoder.Clone().EncodeEntry(e, []zapcore.Field{zap.Int("lines", dropped)})
		if err != nil {
			return formatPlainDropNotice(dropped)
		}
		return text.Bytes()
	}
}

// openOutputs opens the configured outputs. An output that blocks does not affect the others. dropNotice formats the
// notice about dropped lines.
func (o Options) openOutputs(dropNotice func(dropped int) []byte) (zapcore.WriteSyncer, error) {
	names := slices.Compact(slices.Sorted(slices.Values(strings.Split(o.Outputs, ","))))
	isOnlyOutput := len(names) == 1
	if slices.Contains(names, "/dev/null") {
		return zapcore.AddSync(io.Discard), nil
	}
	file, err := o.newRotatingFile(names)
	if err != nil {
		return nil, err
	}
	var sinks []zapcore.WriteSyncer
	for _, name := range names {
		var sink io.Writer
		switch {
		case name == OutputStderr, name == OutputDefault && isOnlyOutput, name == "" && isOnlyOutput:
			sink = os.Stderr
		case name == OutputStdout:
			sink = os.Stdout
		case name == OutputJournal && isOnlyOutput:
			//nolint:staticcheck // SA1019: it stays in the 3.7 line that this builds with
			if sink, err = logutil.NewJournalWriter(os.Stderr); err != nil {
				return nil, fmt.Errorf("--log-outputs=%s: %w", o.Outputs, err)
			}
		case name == OutputDefault, name == OutputJournal, name == "":
			return nil, invalidFlagError("log-outputs", o.Outputs,
				"either default or systemd/journal on its own, or a comma-separated list of stdout, stderr and files")
		case file != nil:
			file.Filename = name
			sink = file
		default:
			if sink, err = openLogFile(name); err != nil {
				return nil, fmt.Errorf("--log-outputs=%s: %w", o.Outputs, err)
			}
		}
		sinks = append(sinks, openOutput(sink, dropNotice))
	}
	return zapcore.NewMultiWriteSyncer(sinks...), nil
}

// openLogFile opens a file for appending. A named pipe is opened read-write, because a write-only open would
// block startup until the pipe has a reader.
func openLogFile(name string) (io.Writer, error) {
	if info, err := os.Stat(name); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		return os.OpenFile(name, os.O_RDWR, 0)
	}
	sink, _, err := zap.Open(name)
	return sink, err
}

// newRotatingFile returns the rotating log file, with its file name still unset, or nil if rotation is disabled.
func (o Options) newRotatingFile(names []string) (*lumberjack.Logger, error) {
	if !o.EnableRotation {
		return nil, nil
	}
	files := 0
	for _, n := range names {
		if n != OutputDefault && n != OutputStderr && n != OutputStdout && n != OutputJournal && n != "" {
			files++
		}
	}
	if files != 1 {
		return nil, invalidFlagError("log-outputs", o.Outputs, "exactly one file when --enable-log-rotation is set")
	}
	l := &lumberjack.Logger{}
	if err := json.Unmarshal([]byte(o.RotationConfigJSON), l); err != nil {
		var syntaxErr *json.SyntaxError
		var typeErr *json.UnmarshalTypeError
		switch {
		case errors.As(err, &syntaxErr):
			err = fmt.Errorf("improperly formatted log rotation config: %w", err)
		case errors.As(err, &typeErr):
			err = fmt.Errorf("invalid log rotation config: %w", err)
		}
		return nil, fmt.Errorf("--log-rotation-config-json=%s is not valid: %w; expected JSON such as %s",
			o.RotationConfigJSON, err, DefaultRotationConfig)
	}
	return l, nil
}

// NewStderrLogger returns a logger for subcommands, which writes JSON to standard error.
func NewStderrLogger(level string) (*slog.Logger, error) {
	l, err := New(Options{Level: level, Outputs: OutputStderr})
	return l.Slog, err
}

// LogFatal logs the error that terminates the member, without exiting. It uses the level fatal because
// scripts written for etcd look for that level.
func LogFatal(l *zap.Logger, err error) {
	l.WithOptions(zap.WithFatalHook(noExitHook{}), zap.WithCaller(false)).Fatal("member terminated with an error", zap.Error(err))
}

// noExitHook keeps zap from exiting after a fatal entry, so that main can choose the exit code.
type noExitHook struct{}

// OnWrite implements zapcore.CheckWriteHook.
func (noExitHook) OnWrite(*zapcore.CheckedEntry, []zapcore.Field) {}

func invalidFlagError(flag string, value any, allowed string) error {
	return fmt.Errorf("--%s=%v is not valid: expected %s", flag, value, allowed)
}

// WriteExitMessage queues the last line of the process for standard error, even if the queue is full.
func WriteExitMessage(text string) {
	openOutput(os.Stderr, formatPlainDropNotice).WriteExitMessage(text)
}
