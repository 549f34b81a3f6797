package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// sample returns a test file that runs body. Its function check fails for a text with "bad".
func sample(body string) string {
	return `package sample
import ("net"; "os"; "os/exec"; "strings"; "testing")
var _, _, early = net.Dial, exec.Command, os.Getenv("KEELSON_EARLY")
	func Test(t *testing.T) {
	check := func(text []byte, err error) { if err != nil || strings.Contains(string(text), "bad") { t.Error(string(text), err) } }
	check([]byte(early), nil)
	` + body + "\n}\n"
}

// TestCacheHidesNoChange spoils each kind of input, without changing its size.
func TestCacheHidesNoChange(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	const program = "#!/bin/sh\necho fine\n"
	c := newCheckout(t, map[string]string{
		"a/a_test.go": sample(`check(os.ReadFile("../docs/read.md"))
			check(os.ReadFile("testdata/Transcript.txt"))
			check(exec.Command("cat", "testdata/format1/contents.txt", "../packaging/keelson.yaml").Output())
			check(exec.Command("installed").Output())
			check(exec.Command(os.Getenv("KEELSON_BUILT")).Output())`),
		"bench/go.mod": "module bench\ngo 1.26\n", "bench/b_test.go": sample(`check(os.ReadFile("../docs/other.md"))`),
		"docs/read.md": "fine", "docs/other.md": "fine", "packaging/keelson.yaml": "fine",
		"a/testdata/Transcript.txt": "fine", "a/testdata/format1/contents.txt": "fine", "bin/built": program,
	})
	installed := filepath.Join(c.programs, "installed")
	c.write(installed, program)
	c.env = append(c.env, "KEELSON_BUILT="+filepath.Join(c.dir, "bin/built"))
	const root, bench = ".ci/gotest -vet=off ./a", "cd bench && ../.ci/gotest -vet=off ./..."

	for _, input := range []struct{ path, text, command string }{
		{"docs/read.md", "fine", root},
		{"a/testdata/Transcript.txt", "fine", root},
		{"a/testdata/format1/contents.txt", "fine", root}, // only a child reads these two
		{"packaging/keelson.yaml", "fine", root},
		{installed, program, root},
		{"bin/built", program, root},
		{"docs/other.md", "fine", bench}, // outside the test's module
	} {
		c.sh(0, input.command)
		c.sh(0, input.command, "(cached)")
		c.write(input.path, strings.Replace(input.text, "fine", "bad!", 1))
		c.sh(1, input.command, "bad!")
		c.write(input.path, input.text)
	}
	c.sh(0, root)
	c.sh(1, "KEELSON_EARLY=bad! "+root, "bad!")

	for _, unread := range []string{"docs/other.md", "b/b.go", "b/testdata/Other.txt", "test/Makefile", passedFile} {
		c.write(unread, "changed")
	}
	c.commit()
	c.sh(0, root, "(cached)")
	if out := c.sh(0, "export KEELSON_SEED=new; "+root+" && "+root); strings.Contains(out, "(cached)") {
		t.Errorf("a run with new seeds is cached:\n%s", out)
	}
}

// TestStrayPacketsFail sends only into the namespace of .ci/isolated, and to addresses that are reserved for documentation.
func TestStrayPacketsFail(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	needRoot(t)
	send := func(address string) string {
		return sample(fmt.Sprintf(`if conn, err := net.Dial("udp", %q); err == nil { conn.Write([]byte("x")) }`, address))
	}
	c := newCheckout(t, map[string]string{
		"local/a_test.go": send("127.0.0.1:9"), "v4/a_test.go": send("198.51.100.7:9"), "v6/a_test.go": send("[2001:db8::7]:9"),
		"dns/a_test.go": sample(`go net.LookupHost("keelson.test.")
			for sent := 0; sent == 0; {
				devices, _ := os.ReadFile("/proc/net/dev")
				_, counters, _ := strings.Cut(string(devices), "eth0:")
				sent = strings.Compare(strings.Fields(counters)[9], "0")
			}`),
	})
	const test = ".ci/gotest -vet=off -timeout=3m "
	c.sh(0, test+"./local")
	c.sh(70, test+"./v4", "packets were sent")
	c.sh(70, test+"./v4", "packets were sent") // Go has cached the test as passed
	c.sh(70, test+"./dns", "packets were sent")
	if strings.Contains(c.sh(0, "ls /proc/sys/net"), "ipv6") {
		c.sh(70, test+"./v6", "packets were sent")
	}
}
