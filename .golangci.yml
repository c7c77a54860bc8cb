# Apart from the line length, only linters that find bugs are enabled. Style is left to gofmt and code review.
version: "2"
linters:
  default: none
  enable:
    - errcheck
    - govet
    - ineffassign
    - staticcheck
    - unused
    - misspell
    - copyloopvar
    - durationcheck
    - errorlint
    - exhaustive
    - lll
    - makezero
    - nolintlint
    - unconvert
    - usestdlibvars
    - wastedassign
  settings:
    staticcheck:
      # Disable the style checks: quick fixes, comment formats, dot imports (used by Ginkgo), and
      # spelled-out protobuf tags (4<<3 | 0).
      checks: [all, -QF*, -ST1000, -ST1001, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -SA4016]
    errorlint:
      errorf: false # errors that callers must not unwrap are formatted with %s on purpose
    exhaustive:
      default-signifies-exhaustive: false
      # Check state.Stage and state.Availability. The linter has no allowlist and RE2 has no negation, so this
      # matches every type whose name starts with neither "Stag" nor "Av".
      ignore-enum-types: '\.([^AS]|A[^v]|S[^t]|St[^a]|Sta[^g])\w*$'
    lll: {line-length: 140, tab-width: 4}
    misspell:
      ignore-rules: [nmae] # a deliberate typo in a test
    errcheck:
      exclude-functions:
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (io.Closer).Close
        - (*os.File).Close
    nolintlint:
      require-explanation: true
      require-specific: true
  exclusions:
    generated: strict
    presets: [std-error-handling]
    rules:
      - path: (_test\.go|enginetest/)
        linters: [errorlint, errcheck] # tests compare injected errors by identity, and assert on the outcome instead of each error
      - path: _test\.go
        linters: [lll] # golines checks the code; raw strings with test data cannot be wrapped
      - source: '^\s*// \+kubebuilder:'
        linters: [lll] # a marker must be on one line
formatters:
  enable: [gofmt, golines]
  settings:
    golines: {max-len: 140, tab-len: 4, reformat-tags: false}
