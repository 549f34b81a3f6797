version: "2"

run:
  timeout: 30m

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
      # The layers of ARCHITECTURE.md, from the top. A rule denies the packages of its layer
      # to every file outside that layer and those above it. A package that no rule names
      # is in the base layer, so it can import none of these. Tests may import upward.
      rules:
        layer-commands:
          files:
            - &source "${base-path}/{pkg,internal}/**"
            - "!$test"
            - &commands "!${base-path}/{pkg/cmd,pkg/config,internal/cli,internal/repair,internal/takeover}/**"
          deny:
            - pkg: github.com/keelson-io/keelson/pkg/cmd
            - pkg: github.com/keelson-io/keelson/pkg/config
            - pkg: github.com/keelson-io/keelson/internal/cli
            - pkg: github.com/keelson-io/keelson/internal/repair
            - pkg: github.com/keelson-io/keelson/internal/takeover
        layer-assembly:
          files: [*source, "!$test", *commands,
            &assembly "!${base-path}/{pkg/embed,pkg/drivers}/*.go"]
          deny:
            - pkg: github.com/keelson-io/keelson/pkg/embed
            - pkg: github.com/keelson-io/keelson/pkg/drivers$
        layer-nodes:
          files: [*source, "!$test", *commands, *assembly,
            &nodes "!${base-path}/pkg/{datadir,cluster,datastore}/**"]
          deny:
            - pkg: github.com/keelson-io/keelson/pkg/datadir
            - pkg: github.com/keelson-io/keelson/pkg/cluster
            - pkg: github.com/keelson-io/keelson/pkg/datastore
        layer-services:
          files: [*source, "!$test", *commands, *assembly, *nodes,
            &services "!${base-path}/{pkg/server,pkg/gateway,pkg/forward,pkg/object,pkg/past,pkg/web,internal/kube,internal/health}/**"]
          deny:
            - pkg: github.com/keelson-io/keelson/pkg/server
            - pkg: github.com/keelson-io/keelson/pkg/gateway
            - pkg: github.com/keelson-io/keelson/pkg/forward
            - pkg: github.com/keelson-io/keelson/pkg/object
            - pkg: github.com/keelson-io/keelson/pkg/past
            - pkg: github.com/keelson-io/keelson/pkg/web
            - pkg: github.com/keelson-io/keelson/internal/kube
            - pkg: github.com/keelson-io/keelson/internal/health
        layer-transport:
          files: [*source, "!$test", *commands, *assembly, *nodes, *services,
            &transport "!${base-path}/{pkg/raftlog,internal/raftpeer,pkg/listen,pkg/historypb,pkg/backup,internal/continuous,internal/witness,pkg/snapshot/etcdfile,pkg/snapshot/kine,pkg/snapshot/remote,internal/tenant}/**"]
          deny:
            - pkg: github.com/keelson-io/keelson/pkg/raftlog
            - pkg: github.com/keelson-io/keelson/internal/raftpeer
            - pkg: github.com/keelson-io/keelson/pkg/listen
            - pkg: github.com/keelson-io/keelson/pkg/historypb
            - pkg: github.com/keelson-io/keelson/pkg/backup
            - pkg: github.com/keelson-io/keelson/internal/continuous
            - pkg: github.com/keelson-io/keelson/internal/witness
            - pkg: github.com/keelson-io/keelson/pkg/snapshot/etcdfile
            - pkg: github.com/keelson-io/keelson/pkg/snapshot/kine
            - pkg: github.com/keelson-io/keelson/internal/tenant
            - pkg: github.com/keelson-io/keelson/pkg/snapshot/remote
            # Drivers and the layers below them use neither gRPC, Raft nor watchers.
            - pkg: google.golang.org/grpc
            - pkg: go.etcd.io/raft
            - pkg: github.com/keelson-io/keelson/pkg/watch
        layer-drivers:
          files: [*source, "!$test", *commands, *assembly, *nodes, *services, *transport,
            &drivers "!${base-path}/{pkg/drivers/*,pkg/writebehind,internal/sqllog,internal/sqlitefile,internal/nodefile}/**"]
          deny:
            - pkg: github.com/keelson-io/keelson/pkg/drivers/
            - pkg: github.com/keelson-io/keelson/pkg/writebehind
            - pkg: github.com/keelson-io/keelson/internal/sqllog
            - pkg: github.com/keelson-io/keelson/internal/sqlitefile
            - pkg: github.com/keelson-io/keelson/internal/nodefile
        layer-driver-contract:
          files: [*source, "!$test", *commands, *assembly, *nodes, *services, *transport, *drivers,
            &driver-contract "!${base-path}/{internal/driver,pkg/check,pkg/snapshot}/**"]
          deny:
            - pkg: github.com/keelson-io/keelson/internal/driver
            - pkg: github.com/keelson-io/keelson/pkg/check
            - pkg: github.com/keelson-io/keelson/pkg/snapshot
        layer-data-model:
          files: [*source, "!$test", *commands, *assembly, *nodes, *services, *transport, *drivers, *driver-contract,
            &data-model "!${base-path}/{pkg/store,pkg/watch,pkg/lease,pkg/auth,pkg/archive,pkg/compactor,internal/lazy,internal/mvcc}/**"]
          deny:
            - pkg: github.com/keelson-io/keelson/pkg/store
            - pkg: github.com/keelson-io/keelson/pkg/watch
            - pkg: github.com/keelson-io/keelson/pkg/lease
            - pkg: github.com/keelson-io/keelson/pkg/auth
            - pkg: github.com/keelson-io/keelson/pkg/archive
            - pkg: github.com/keelson-io/keelson/pkg/compactor
            - pkg: github.com/keelson-io/keelson/internal/mvcc
            - pkg: github.com/keelson-io/keelson/internal/lazy
        layer-log-contract:
          files: [*source, "!$test", *commands, *assembly, *nodes, *services, *transport, *drivers, *driver-contract, *data-model,
            &log-contract "!${base-path}/{pkg/eventlog,internal/clusterid,internal/segment}/**"]
          deny:
            - pkg: github.com/keelson-io/keelson/pkg/eventlog
            - pkg: github.com/keelson-io/keelson/internal/clusterid
            - pkg: github.com/keelson-io/keelson/internal/segment
        grpc-codes:
          files:
            - *source
            - "!$test"
            - "!${base-path}/pkg/server/**" # maps keelson's errors to codes
            - "!${base-path}/{pkg/gateway,pkg/forward,pkg/cluster,internal/raftpeer}/**" # reject requests themselves
            - "!${base-path}/{pkg/past,pkg/snapshot/remote,internal/tenant,internal/cli,internal/health,pkg/historypb}/**" # clients, and generated code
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
      - path: _test\.go
        linters: [funlen, forbidigo, unparam]

formatters:
  enable: [gofmt, gci]
  settings:
    gci:
      sections: [standard, default, prefix(github.com/keelson-io/keelson)]
