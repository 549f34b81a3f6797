package objstore

import (
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
)

func TestS3HungCredentialProcess(t *testing.T) {
	place, dir := newStorage(t, false).place(t, s3config.Options{Patience: 100 * time.Millisecond}), t.TempDir()
	config, pipe := filepath.Join(dir, "config"), filepath.Join(dir, "pipe")
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "", "AWS_PROFILE": "", "AWS_CONFIG_FILE": config, "AWS_SHARED_CREDENTIALS_FILE": config + ".none"} {
		t.Setenv(name, value)
	}
	if err := errors.Join(syscall.Mkfifo(pipe, 0o600), os.WriteFile(config, []byte("[default]\ncredential_process = cat "+pipe), 0o600)); err != nil {
		t.Fatal(err)
	}
	_, err := place.Get(t.Context(), "a")
	if err == nil || !strings.Contains(err.Error(), "AWS's files: no answer for 100ms: check the profile's credential_process") {
		t.Fatal(err)
	}
	w, err := os.OpenFile(pipe, os.O_WRONLY, 0) // waits for the process, which then ends
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestS3CredentialProcessWithoutArguments(t *testing.T) {
	place, dir := newStorage(t, false).place(t, s3config.Options{}), t.TempDir()
	config, helper := filepath.Join(dir, "config"), filepath.Join(dir, "helper")
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "", "AWS_PROFILE": "", "AWS_CONFIG_FILE": config, "AWS_SHARED_CREDENTIALS_FILE": config + ".none"} {
		t.Setenv(name, value)
	}
	script := "#!/bin/sh\necho '{\"Version\":1,\"AccessKeyId\":\"id\",\"SecretAccessKey\":\"secret\"}'\n"
	if err := os.WriteFile(helper, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	login := func(command string) error {
		if err := os.WriteFile(config, []byte("[default]\ncredential_process = "+command), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := place.login(t.Context(), place.transport)
		return err
	}
	if err := login(helper); err == nil || !strings.HasSuffix(err.Error(), "put env before the program's name") {
		t.Error(err)
	}
	if err := login("env " + helper); err != nil {
		t.Error(err)
	}
}

func TestS3MistypedNames(t *testing.T) {
	s := newStorage(t, false)
	err := Fetch(t.Context(), "s3://"+bucket+"/typo", s3config.Options{Endpoint: s.URL}, func(int64) (io.Writer, error) { return io.Discard, nil }, nil)
	if err == nil || !strings.Contains(err.Error(), "the spelling of the prefix") {
		t.Error(err)
	}
	prefix := "s3://" + bucket + "/prefix"
	if err := s.place(t, s3config.Options{URL: prefix}).Create(t.Context(), "object", []byte("x")); err != nil {
		t.Fatal(err)
	}
	if err = Fetch(t.Context(), prefix, s3config.Options{Endpoint: s.URL}, nil, nil); err == nil || !strings.Contains(err.Error(), "is a prefix") {
		t.Error(err)
	}
	if _, err = s.place(t, s3config.Options{URL: "s3://typo"}).Sizes(t.Context()); err == nil || !strings.Contains(err.Error(), "check the bucket's name") {
		t.Error(err)
	}
}

func TestS3NeverQuotesCredentials(t *testing.T) {
	place, file := newStorage(t, false).place(t, s3config.Options{}), filepath.Join(t.TempDir(), "credentials")
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "", "AWS_PROFILE": "", "AWS_CONFIG_FILE": file + ".none", "AWS_SHARED_CREDENTIALS_FILE": file} {
		t.Setenv(name, value)
	}
	for _, line := range []string{"hunter2", "= hunter2", "[hunter2", `"hunter2 = a`, `key = """hunter2`, "key = `hunter2"} {
		if err := os.WriteFile(file, []byte("[default]\n"+line+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := place.Get(t.Context(), "a"); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestS3PrivateSTS(t *testing.T) {
	tokens := make(chan string, 1)
	sts := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case tokens <- r.FormValue("WebIdentityToken"):
		default:
		}
		s3test.Refuse(w, "AccessDenied")
	}))
	defer sts.Close()
	token, ca := filepath.Join(t.TempDir(), "token"), filepath.Join(t.TempDir(), "ca")
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: sts.Certificate().Raw})
	if err := errors.Join(os.WriteFile(token, []byte("private"), 0o600), os.WriteFile(ca, cert, 0o600)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", token)
	t.Setenv("AWS_ENDPOINT_URL_STS", sts.URL)
	place, err := NewS3(s3config.Options{URL: "s3://" + bucket, Endpoint: sts.URL, CAFile: ca})
	if err != nil {
		t.Fatal(err)
	}
	if got := place.role().Endpoint; got != sts.URL { // before a request can leave the machine
		t.Fatalf("the endpoint is %q", got)
	}
	if _, err := place.providers()[2].RetrieveWithCredContext(nil); len(tokens) == 0 || <-tokens != "private" {
		t.Errorf("the token did not arrive: %v", err)
	}
	if t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", ""); place.role().Endpoint != "" {
		t.Error("the STS replaces the metadata service")
	}
}

func TestS3PastedCredentials(t *testing.T) {
	place := newStorage(t, false).place(t, s3config.Options{})
	check := func(source string) {
		t.Helper()
		client, err := place.login(t.Context(), place.transport)
		if err != nil {
			t.Fatal(source, err)
		}
		got, err := client.GetCreds()
		if err != nil || got.AccessKeyID != "id" || got.SecretAccessKey != "se cret" || got.SessionToken != "token" {
			t.Errorf("%s: %#v, %v", source, got, err)
		}
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "\ufeffid ")
	t.Setenv("AWS_SECRET_ACCESS_KEY", " se cret\r\n")
	t.Setenv("AWS_SESSION_TOKEN", "token\n")
	check("variables")

	file := filepath.Join(t.TempDir(), "credentials")
	text := "\ufeff[default] \r\n aws_access_key_id = id \r\naws_secret_access_key = se cret \r\naws_session_token = token \r\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "", "AWS_PROFILE": "", "AWS_CONFIG_FILE": file + ".none", "AWS_SHARED_CREDENTIALS_FILE": file} {
		t.Setenv(name, value)
	}
	check("AWS's file")
}
