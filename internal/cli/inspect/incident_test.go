package inspect_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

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
	if out := prints(t, clitest.ExitOK, "log -A --summary"+scope+until, "deleted"); strings.Count(out, "\n") > edits+12 {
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
