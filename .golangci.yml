# Linters that find mistakes; style is gofmt's and the reader's.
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
    - makezero
    - nolintlint
    - unconvert
    - usestdlibvars
    - wastedassign
  settings:
    staticcheck:
      # Mistakes only: no quick fixes, comment forms, dot imports (ginkgo), nor
      # spelled-out protobuf tags (4<<3 | 0).
      checks: [all, -QF*, -ST1000, -ST1001, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -SA4016]
    errorlint:
      errorf: false # an error that callers must not unwrap is printed with %s
    misspell:
      ignore-rules: [nmae] # what a user might mistype, in a test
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
        linters: [errorlint, errcheck] # tests compare the very value that they handed in, and check the outcome
formatters:
  enable: [gofmt]
