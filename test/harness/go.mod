module github.com/keelson-io/keelson/test/harness

go 1.26.0

require github.com/keelson-io/keelson v0.0.0

replace github.com/keelson-io/keelson => ../..
