package docs

// The commands of docs/status.md, and the test that runs them.
func init() {
	commands = append(commands, "status")
	runBy["docs/status.md"] = struct{ file, name string }{"pkg/cmd/status_page_test.go", "TestStatusPage"}
}
