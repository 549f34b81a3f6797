version: "2"

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable:
    - bodyclose
    - copyloopvar
    - depguard
    - durationcheck
    - errorlint
    - forbidigo
    - funlen
    - gocritic
    - godoclint
    - intrange
    - makezero
    - misspell
    - nilerr
    - nolintlint
    - predeclared
    - reassign
    - revive
    - rowserrcheck
    - sqlclosecheck
    - unconvert
    - unparam
    - usestdlibvars
    - usetesting
    - wastedassign
  settings:
    depguard:
      rules: # internal/layers_test.go checks the layers
        grpc-codes:
          files:
            - "${base-path}/{pkg,internal}/**"
            - "!$test"
            - "!${base-path}/pkg/server/**" # maps keelson's errors to codes
            - "!${base-path}/internal/{net/gateway,cluster/forward,cluster/raftpeer}/**" # reject requests themselves
            - "!${base-path}/internal/cluster/*.go"
            - "!${base-path}/internal/{history/past,snapshot/remote,migrate/tenant,cli,kube/query,health,cluster/backfill,purge/ledger,history/historypb}/**" # clients, and generated code
          deny:
            - pkg: google.golang.org/grpc/codes
              desc: return a sentinel error, and map it in pkg/server/errors.go
            - pkg: google.golang.org/grpc/status
              desc: return a sentinel error, and map it in pkg/server/errors.go
            - pkg: go.etcd.io/etcd/api/v3/v3rpc/rpctypes
              desc: return a sentinel error, and map it in pkg/server/errors.go
    forbidigo:
      forbid:
        - pattern: ^(fmt\.Print.*|print|println)$
          msg: log, or write to the command's output
    funlen:
      lines: 80
      statements: -1
      ignore-comments: true
    gocritic:
      disabled-checks: [appendAssign, exitAfterDefer]
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: context-as-argument
        - name: error-return
        - name: receiver-naming
        - name: var-naming
          arguments: [[], [], [{skip-package-name-checks: true}]]
        - name: unused-parameter
          disabled: true
    usetesting:
      os-mkdir-temp: false # t.TempDir is too long for a unix socket
  exclusions:
    generated: strict
    presets: [std-error-handling]
    rules:
      - linters: [revive]
        text: comment on exported (var|const) \w+ should be of the form # ours: "ErrX: what it means"
      - linters: [staticcheck]
        text: 'SA1019: age\..*X25519' # users have such keys, and keelson accepts the post-quantum ones too
      - path: _test\.go
        linters: [funlen, forbidigo, unparam]

formatters:
  enable: [gofmt, gci]
  settings:
    gci:
      sections: [standard, default, prefix(github.com/keelson-io/keelson)]
