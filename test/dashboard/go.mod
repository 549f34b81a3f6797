module github.com/keelson-io/keelson/test/dashboard

go 1.26.0

require (
	github.com/grafana/grafana-foundation-sdk/go v0.0.22
	github.com/keelson-io/keelson v0.0.0
)

require (
	github.com/sirupsen/logrus v1.10.2 // indirect
	golang.org/x/sys v0.51.0 // indirect
)

replace github.com/keelson-io/keelson => ../..
