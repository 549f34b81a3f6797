package s3config

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestEnvFileAsPeopleWriteIt(t *testing.T) {
	file := filepath.Join(t.TempDir(), "s3.env")
	for _, text := range []string{
		"AWS_K=a+/#=",
		"# AWS_OLD=x\n\nexport AWS_K=a+/#=\n",
		"\ufeffAWS_K=a+/#=\r\n\r\n",
		"  export\tAWS_K = \"a+/#=\"  # the site's key\n",
		"AWS_K=old\nAWS_K='a+/#=' \n",
		"#!/bin/sh\nAWS_K=a+\\\n/#=\nexport AWS_K\n",
		"\xff\xfeA\x00W\x00S\x00_\x00K\x00=\x00a\x00+\x00/\x00#\x00=\x00",
	} {
		testaid.Must(t, os.WriteFile(file, []byte(text), 0o600))
		if got, err := ReadEnvFile(file); err != nil || !maps.Equal(got, map[string]string{"AWS_K": "a+/#="}) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

func TestPrecedence(t *testing.T) {
	file := filepath.Join(t.TempDir(), "s3.env")
	testaid.Must(t, os.WriteFile(file, []byte("AWS_ENDPOINT_URL=file.test"), 0o600))
	t.Setenv("AWS_ENDPOINT_URL_S3", "http://variable.test")
	for want, o := range map[string]Options{
		"http://variable.test": {},
		"https://file.test":    {EnvFile: file},
		"https://flag.test":    {EnvFile: file, Endpoint: "flag.test"},
	} {
		if got, err := o.Resolve(); err != nil || got.Endpoint != want {
			t.Errorf("%+v: got %s, %v; want %s", o, got.Endpoint, err, want)
		}
	}
	for _, o := range []Options{{EnvFile: file + ".missing"}, {PathStyle: true, HostStyle: true}} {
		if _, err := o.Resolve(); err == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
}

// FuzzParseEnv: neither the line endings nor a byte order mark matter.
func FuzzParseEnv(f *testing.F) {
	f.Add("export AWS_A='b' # c\nD=\"e\\\nf\"\n")
	f.Fuzz(func(t *testing.T, text string) {
		text = strings.ReplaceAll(text, "\r", "")
		if plain, saved := ParseEnv(text), ParseEnv("\ufeff"+strings.ReplaceAll(text, "\n", "\r\n")); !maps.Equal(plain, saved) {
			t.Errorf("with LF: %q; with CRLF: %q", plain, saved)
		}
	})
}
