version: "2"
linters:
  default: standard
  enable:
    - bodyclose
    - copyloopvar
    - errorlint
    - gochecknoinits
    - misspell
    - nolintlint
    - unconvert
    - unparam
    - wastedassign
  settings:
    staticcheck:
      # The last five are in .ci/slow-linters.yml.
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -S1011, -SA4017, -SA4018, -SA4023, -SA5012]
  exclusions:
    presets:
      - std-error-handling # Close, Fprint and the like
    rules:
      - linters: [errcheck]
        source: ^\s*<- # waits for a goroutine; staticcheck rejects an assignment to _
      - linters: [staticcheck]
        text: "SA1019: k8s.io/api/core/v1.Endpoint" # deprecated, and served all the same
      - linters: [staticcheck]
        path: ^apiserver/packed/
        text: "SA1019: .*compress/s2" # the format of stored objects
      - linters: [staticcheck]
        path: ^(agent/(agent|backend|config|machineports|runner|supervisor)|internal/plane/(systemobjects/reconciler|join|learner|quota|run|secret)|internal/unit/agents/(pools|declared|demand|sets|unitkind)|internal/node/nodebootstrap/(credential|joiner)|proxy/unitproxy/unitproxy|reconcile/config|runtime/command|scheduler/spec)\.go$
        text: ST1005 # these errors start with the name of a configuration field
      - linters: [unused]
        path: ^scheduler/(plugins|internal/podsonly)/
        text: podsOnly # a marker, found by a type assertion
      - linters: [unused]
        source: private\.Fields\[|^\tprivate[A-Z]\w+\b|Fields\[T # the linter does not follow the type parameter of private.Of
formatters:
  enable:
    - gofmt
    - goimports
  settings:
    goimports:
      local-prefixes:
        - github.com/keelson-dev/keelson
