package inspect_test

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/aged"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// checkIncident compares the answers that come from the index of an aged store with its full log.
func checkIncident(t *testing.T, server string) {
	ago := func(hours int) string { return time.Now().Add(-time.Duration(hours) * time.Hour).Format(time.RFC3339) }
	scope, until := " --from="+server+" --since="+ago(20), " --until="+ago(2)
	count := func(line string) (all, edits int) {
		stdout, _, _ := clitest.Run(t, nil, strings.Fields(line+" -o json")...)
		for text := range strings.Lines(stdout) {
			l := struct {
				Changes int
				By      []string
				Routine bool
			}{Changes: 1}
			testaid.Must(t, json.Unmarshal([]byte(text), &l))
			all += l.Changes
			if slices.Contains(l.By, "kubectl-edit") && !l.Routine {
				edits += l.Changes
			}
		}
		return all, edits
	}
	all, edits := count("log -A" + scope + until)
	if gotAll, gotEdits := count("log -A --summary" + scope + until); edits == 0 || gotAll != all || gotEdits != edits {
		t.Errorf("the summary has %d changes with %d edits, and the log %d with %d", gotAll, gotEdits, all, edits)
	}
	out := clitest.MustRun(t, strings.Fields("log -A --summary"+scope+until)...) // without the progress notes of a slow machine
	if !strings.Contains(out, "deleted") || strings.Count(out, "\n") > edits+12 {
		t.Errorf("the summary of %d edits is too long:\n%s", edits, out)
	}
	versions, _ := count("log " + aged.Large + scope)
	prints(t, clitest.ExitOK, "top --writes --objects --show=1 -o json"+scope, "/platform", fmt.Sprintf(`"writes": %d`, versions))
	prints(t, clitest.ExitOK, "top --objects -n team-2 --show=0 -o json"+scope, fmt.Sprintf(`"oldVersions": %d`, versions), "~team-1")

	v := clitest.Visit(t, server)
	const step = "recreate  configmap/app-0"
	page := v.Get("/changes?since=1h&at=13h&namespace=" + aged.Namespace)
	command := regexp.MustCompile(`keelson (undo -n \S+ --revision=\d+)`).FindStringSubmatch(page)
	if command == nil || !strings.Contains(page, "configmap/app-0 -n ") {
		t.Fatalf("the page has no plan:\n%s", page)
	}
	prints(t, clitest.ExitUsage, command[1]+" --from="+server, step, "~pod/", "no kubeconfig")
	if page := v.GetStatus("/changes?since=noon", http.StatusUnprocessableEntity); !strings.Contains(page, "write a time such as") {
		t.Errorf("an invalid time is not explained:\n%s", page)
	}
}

func TestSummaryOfUnknownWriters(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, labels := range []string{`"role":"db"`, ""} {
		s.Object("/registry/minions/one", "v1", "Node", managed("kubelet", "00")+`"labels":{`+labels+`},`, "")
	}
	s.Remove("/registry/minions/one")
	prints(t, clitest.ExitOK, "log -A --summary --by=unknown --from="+s.Endpoint, `role: "db" → none`, "deleted", "!Controllers")
}

// TestEvidenceInLongHistory: the summary and undo find the same controllers in the index, although the evidence is in another namespace.
func TestEvidenceInLongHistory(t *testing.T) {
	t.Parallel()
	server := clitest.NewServer(t, "--history-retention=1h")
	c, now := clitest.Connect(t, server.Endpoint), time.Now().Add(time.Hour).Format(time.RFC3339)
	secret, iv := make([]byte, 32), make([]byte, 12)
	block, err := aes.NewCipher(secret)
	testaid.Must(t, err)
	gcm, err := cipher.NewGCM(block)
	testaid.Must(t, err)
	put := func(key, writer string, n int) (revision int64) {
		key = "/registry/" + key
		value := fmt.Sprintf(`{"apiVersion":"v1","kind":"ConfigMap","data":{"n":"%d"},"metadata":{"managedFields":[{"manager":%q,"time":%q,"fieldsV1":{"f:data":{}}}]}}`, n, writer, now)
		if strings.Contains(key, "/encrypted/") {
			value = "k8s:enc:aesgcm:v1:a:" + string(iv) + string(gcm.Seal(nil, iv, []byte(value), []byte(key)))
		}
		resp, err := c.Put(t.Context(), key, value)
		testaid.Must(t, err)
		return resp.Header.Revision
	}
	for _, namespace := range []string{"plain", "encrypted"} { // makes each query's history long
		for n := range 9 {
			testaid.Must(t, clitest.ErrOf(c.Put(t.Context(), fmt.Sprintf("/registry/configmaps/%s/large-%d", namespace, n), strings.Repeat("x", 1<<20))))
		}
	}
	var moment int64
	for n := range 10 {
		put("configmaps/plain/lock", "warden", n)
		put("configmaps/encrypted/lock", "keeper", n)
		put("leases/other/lock", "herder", n)
		moment = put(fmt.Sprint("configmaps/plain/app-", n), "ci", n)
	}
	deleted, err := c.Delete(t.Context(), "/registry/leases/other/lock")
	testaid.Must(t, err)
	testaid.Must(t, clitest.ErrOf(c.Compact(t.Context(), deleted.Header.Revision, clientv3.WithCompactPhysical())))
	for _, writer := range []string{"warden", "keeper", "herder", "ci"} {
		put("configmaps/shop/by-"+writer, writer, 0)
	}
	keys := filepath.Join(t.TempDir(), "keys.yaml")
	text := "kind: EncryptionConfiguration\nresources: [{providers: [{aesgcm: {keys: [{name: a, secret: " + base64.StdEncoding.EncodeToString(secret) + "}]}}]}]"
	testaid.Must(t, os.WriteFile(keys, []byte(text), 0o600))
	flags := " -n shop --encryption-provider-config=" + keys + " --from=" + server.Endpoint

	plan := prints(t, clitest.ExitUsage, fmt.Sprint("undo --revision=", moment, flags), "delete    configmap/by-ci",
		"warden: a controller, because it keeps rewriting", "keeper: a controller, because it keeps rewriting", "herder: a controller, because it holds")
	people, _, _ := strings.Cut(prints(t, clitest.ExitOK, "log --summary"+flags), "Controllers")
	if strings.Count(plan, "delete ") != 1 || strings.Count(people, "/by-") != 1 || !strings.Contains(people, "/by-ci") {
		t.Errorf("only ci is a pipeline, but got:\n%s\n%s", plan, people)
	}
}

// A long history abridges the edits of a busy object, which a busy pipeline's rows must not show.
func TestOperationsOfBusyPipeline(t *testing.T) {
	t.Parallel()
	server := clitest.NewServer(t, "--history-retention=1h")
	s := &clitest.Store{T: t, Client: clitest.Connect(t, server.Endpoint)}
	for n := range 9 {
		s.Set(fmt.Sprint("/registry/pods/default/large-", n), strings.Repeat("x", 1<<20))
	}
	for n := range 30 {
		metadata := fmt.Sprintf(`"managedFields":[{"manager":"helm","time":%q}],`, time.Now().Add(time.Duration(n+1)*time.Minute).Format(time.RFC3339))
		s.Object("/registry/configmaps/default/app", "v1", "ConfigMap", metadata, fmt.Sprintf(`,"data":{"n":"%d"}`, n))
	}
	prints(t, clitest.ExitOK, "log --operations --from="+server.Endpoint, "data.n 24 → 25\n")
}
