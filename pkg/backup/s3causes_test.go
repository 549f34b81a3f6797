package backup

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestS3NamesCauses(t *testing.T) {
	s := newStorage(t, false)
	s.setFault(func(w http.ResponseWriter, _ *http.Request) bool {
		w.WriteHeader(http.StatusNotImplemented)
		return true
	})
	place := s.place(t, S3Options{})
	if err := place.Create(t.Context(), "a", nil); err == nil || !strings.Contains(err.Error(), "If-None-Match") {
		t.Error(err)
	}
	s.setFault(func(w http.ResponseWriter, _ *http.Request) bool {
		refuse(w, "InvalidObjectState")
		return true
	})
	if _, err := place.Get(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "is archived") {
		t.Error(err)
	}
	config := filepath.Join(t.TempDir(), "config")
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "", "AWS_PROFILE": "", "AWS_CONFIG_FILE": config, "AWS_SHARED_CREDENTIALS_FILE": config + ".none"} {
		t.Setenv(name, value)
	}
	if err := os.WriteFile(config, []byte("[default]\ncredential_process = \"/bin/true\" x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := place.Get(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "run the credential_process") {
		t.Error(err)
	}
}
