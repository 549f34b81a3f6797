package apiserver

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// incident is a namespace with the application of testdata/undo/shop, in a cluster with controllers.
type incident struct {
	*cluster
	t         *testing.T
	namespace string
}

func startForUndo(t *testing.T) *cluster {
	c := startCluster(t, harness.Keelson)
	c.startControllers(t)
	c.defineShips(t)
	return c
}

func (c *cluster) defineShips(t *testing.T) {
	c.kubectl(t, crd, "apply", "-f", "-")
	harness.Eventually(t, "the new resource is served", func() bool {
		_, err := c.tryKubectl("", "get", "ships")
		return err == nil
	})
}

func (c *cluster) newIncident(t *testing.T, namespace, applyFlags string) incident {
	i := incident{c, t, namespace}
	i.run("k create ns $NS && k apply -f $DATA/shop " + applyFlags)
	i.await("k get pvc/data-db-0 cm/kube-root-ca.crt sa/default")
	return i
}

// script prepares a command line for the namespace $NS, with the functions of testdata/undo/functions.sh.
func (i incident) script(line string) string {
	data, err := filepath.Abs("testdata/undo")
	testaid.Must(i.t, err)
	return fmt.Sprintf(`set -e; NS=%s DATA=%q; . $DATA/functions.sh; %s`, i.namespace, data, line)
}

func (i incident) run(line string, says ...string) string {
	i.t.Helper()
	out := i.mustShell(i.t, i.script(line))
	if !testaid.Shows(i.t, out, says...) {
		i.t.Errorf("%s: want %q, got:\n%s", line, says, out)
	}
	return out
}

func (i incident) fails(line string, says ...string) string {
	i.t.Helper()
	return i.run("if "+line+"; then exit 1; fi", says...)
}

func (i incident) await(line string) {
	i.t.Helper()
	harness.Eventually(i.t, line, func() bool {
		_, err := i.shell(i.t, i.script(line))
		return err == nil
	})
}

// undo returns the command that goes back to now.
func (i incident) undo() string {
	if since, err := os.OpenFile(filepath.Join(i.dir, i.namespace+".since"), os.O_WRONLY, 0); err == nil { // see keelson in functions.sh
		_, err = since.WriteString(i.nextSecond().Format(time.RFC3339))
		testaid.Must(i.t, errors.Join(err, since.Close()))
	}
	var now struct{ Header struct{ Revision int64 } }
	testaid.Must(i.t, json.Unmarshal([]byte(i.etcdctl(i.t, "get", "none", "-w", "json")), &now))
	return fmt.Sprint("keelson undo -n $NS --yes --revision=", now.Header.Revision)
}

// state returns the objects by kubectl's account, without their status and identity.
func (i incident) state() string {
	var list struct{ Items []map[string]any }
	text := i.kubectl(i.t, "", "-n", i.namespace, "get", "deploy,sts,svc,cm,secrets,pvc,sa,hpa,ships", "-o", "json")
	testaid.Must(i.t, json.Unmarshal([]byte(text), &list))
	var lines []string
	for _, item := range list.Items {
		metadata := item["metadata"].(map[string]any)
		for _, field := range []string{"uid", "resourceVersion", "creationTimestamp", "generation"} {
			delete(metadata, field)
		}
		annotations, _ := metadata["annotations"].(map[string]any)
		delete(annotations, "deployment.kubernetes.io/revision")
		if len(annotations) == 0 {
			delete(metadata, "annotations")
		}
		delete(item, "status")
		lines = append(lines, fmt.Sprintf("%#v", item))
	}
	return strings.ReplaceAll(strings.Join(lines, "\n"), "map[string]interface {}", "")
}

func (i incident) wantState(want, after string) {
	i.t.Helper()
	if got := i.state(); got != want {
		x, y := strings.Split(got, "\n"), strings.Split(want, "\n")
		x = slices.DeleteFunc(x, func(line string) bool { return strings.Contains(want, line) })
		y = slices.DeleteFunc(y, func(line string) bool { return strings.Contains(got, line) })
		i.t.Fatalf("got\n%s\nwant\n%s\nafter\n%s", strings.Join(x, "\n"), strings.Join(y, "\n"), after)
	}
}

// lastLine returns the command that an output ends with.
func lastLine(out string) string {
	out = strings.TrimSpace(out)
	return out[strings.LastIndex(out, "\n")+1:]
}

// takesBack makes a mistake, and checks a dry run, the undo, the undo of the undo, and two more runs.
func (i incident) takesBack(mistake string, says ...string) {
	i.t.Helper()
	before, undo := i.state(), i.undo()
	i.run(mistake)
	after := i.state()
	if after == before {
		i.t.Fatalf("%s changes nothing", mistake)
	}
	i.wantState(after, i.run(undo+" --dry-run", says...))
	out := i.run(undo, "~Y29ycmVjdC", "~correct horse", "~the API server changes")
	i.wantState(before, out)
	i.wantState(after, i.run(lastLine(out)+" --yes"))
	i.wantState(before, i.run(undo))
	i.run(undo, "Nothing to undo")
}

// TestUndo takes back the usual mistakes, and runs the commands of docs/undo.md.
func TestUndo(t *testing.T) {
	t.Parallel()
	c := startForUndo(t)
	t.Run("manual", func(t *testing.T) {
		i := c.newIncident(t, "shop", "")
		page, err := os.ReadFile("../../docs/undo.md")
		testaid.Must(t, err)
		before, at := i.state(), time.Now().Truncate(time.Second)
		harness.Eventually(t, "the next second begins", func() bool { return time.Since(at) > time.Second })
		take := func(prefix string) string {
			return "TZ=Asia/Tokyo " + strings.ReplaceAll(string(regexp.MustCompile(prefix+".*").Find(page)), "10:14", at.Format(time.TimeOnly))
		}
		i.run("k set image deploy/web web=web:1.29 --field-manager=ci && k delete cm/settings")
		summary := i.run(take("keelson log -A"), `image: "web:1.28" → "web:1.29"`, "Controllers")
		changed, err := time.Parse(time.TimeOnly, regexp.MustCompile(`T(\S{8})\S+ +ci `).FindStringSubmatch(summary)[1])
		testaid.Must(t, err)
		at = changed.Add(-time.Second)
		i.run(take("keelson undo --exclude")+" --dry-run", at.Format("15:04:05 JST ("), changed.Format("15:04:05\n"), "because of --exclude", "~revert")
		row := i.row(i.run("keelson log -n shop --operations"), "ci changed")
		for _, command := range []string{take("keelson log --operation"), take("keelson undo --operation") + " --dry-run"} {
			i.run(strings.Replace(command, " --operation=12", row, 1), "web -n shop", "~settings")
		}
		i.run(take("keelson undo deploy/web"), `image: "web:1.29" → "web:1.28"`, "~settings")
		undo := take("keelson undo -n shop")
		i.fails(undo, "recreate  configmap/settings", "add --yes")
		i.run(take("keelson undo -A")+" --yes", "web -n shop: reverted", "add unknown to --by", "~settings -n shop: created")
		i.wantState(before, i.run(undo+" --yes --by=ci,unknown"))
		i.run(take("kubectl annotate")+"; k delete cm/settings; "+undo+" --yes; gone cm/settings", "because of the annotation")
		i.run("k annotate --overwrite ns/shop keelson.io/protect-from-undo=false; " + undo + " --yes; k get cm/settings")
	})
	t.Run("prune", func(t *testing.T) {
		i := c.newIncident(t, "prune", "")
		const uid = "k get deploy/web -o jsonpath={.metadata.uid}"
		was := i.run(uid)
		i.takesBack("k apply -f $DATA/blog --prune -l team", "recreate  statefulset.apps/db", "delete    configmap/theme", "earlier credentials")
		i.run(uid, was)
		i.run("k diff -f $DATA/shop")
	})
	t.Run("server-side", func(t *testing.T) {
		i := c.newIncident(t, "server-side", "--server-side")
		i.takesBack(`k patch ship/argo --type=merge -p '{"spec":{"masts":3}}'; k set env deploy/web MODE=test
			k patch ship/argo --subresource=status --type=merge -p '{"status":{"afloat":true}}'`, "spec.masts: 3 → 1")
		i.takesBack("k delete sts/db svc/db", "recreate  service/db", "~pod/")
		i.await("k get pod/db-0")
		// Another manager would cause a conflict, and keep the variable.
		i.run(`sed 's/masts: 1/masts: 2/; s/name: MODE/name: OTHER/; s/postgres/mysql/' $DATA/shop/app.yaml | k apply --server-side -f -`)
		i.run("k get ship/argo deploy/web -o yaml", "afloat: true", "OTHER", "~MODE")
	})
	t.Run("random", func(t *testing.T) { c.newIncident(t, "random", "").randomEdits(2) })
}

// randomEdits takes back random mistakes, each from the state that the previous one has left.
func (i incident) randomEdits(rounds int) {
	random := testaid.NewRandom(i.t)
	names := []string{"deploy/web", "svc/web", "svc/db", "sts/db", "cm/settings", "cm/extra", "secret/password", "ship/argo"}
	edits := []string{
		"k label --overwrite $O l$N=$M", "k label $O l$N-", "k annotate --overwrite $O a$N=$M", "k delete $O", "k create cm extra --from-literal=k$N=$M",
		"k scale deploy/web --replicas=$N", "k set env deploy/web V$N=$M", "k set env deploy/web MODE-", "k set image sts/db db=db:$N",
		`k patch cm/settings -p '{"data":null}'`, `k patch secret/password -p "{\"stringData\":{\"password\":\"$M\"}}"`,
		`k patch ship/argo --type=merge -p "{\"spec\":{\"masts\":1$N}}"`, `k patch svc/db -p "{\"spec\":{\"selector\":{\"v\":\"$N\"}}}"`,
		"k apply -f $DATA/blog", "k apply --server-side --force-conflicts -f $DATA/blog", "k replace --force -f $DATA/blog",
	}
	for round := range rounds {
		mistake := fmt.Sprint("k label sa/default --overwrite round=", round)
		for range 6 { // an edit fails if its object is gone
			mistake += fmt.Sprintf("\nO=%s N=%d M=%d; %s || true", names[random.IntN(len(names))], random.IntN(3), random.IntN(3), edits[random.IntN(len(edits))])
		}
		i.t.Log(mistake)
		i.takesBack(mistake)
		i.run(mistake + "\nk create --save-config -f $DATA/shop || true")
	}
}

func TestUndoHelm(t *testing.T) {
	tier.Scheduled(t, "helm")
	i := startForUndo(t).newIncident(t, "shop", "")
	const (
		helm    = `"${KEELSON_HELM:?}" -n shop `
		upgrade = helm + "upgrade --install app $DATA/chart --history-max=2 --set tag="
		outside = helm + "history app && " + helm + "get manifest app && k get clusterrole/app -o jsonpath={.rules}"
	)
	i.run(upgrade + "first && " + upgrade + "good")
	before := i.run(outside)
	i.takesBack(upgrade+"bad", "revert    clusterrole", "delete    secret/sh.helm.release.v1.app.v3", "~credentials", "~Warnings")
	i.run(outside, before)
	i.takesBack(helm + "uninstall app")
	i.run(outside, before)
	undo := i.undo()
	i.run(upgrade+"fixed", "REVISION: 3")
	i.run("k get deploy/app -o yaml && k get cm", "ONLY_fixed", "~good", "~ONLY_bad", "~only-bad")
	i.run(undo+" deploy/app --dry-run", "undo the whole namespace")
	i.run(undo+" --by=helm --dry-run", "delete    secret/sh.helm")
	i.run(undo+" --by=helm,unknown && "+outside, before)
	i.run(upgrade + "bad --history-max=0")
	middle := i.run("k get cm/only-bad -o jsonpath={.metadata.resourceVersion}")
	i.run(lastLine(i.fails("keelson undo -n shop --yes --revision="+middle, "only a part of the release"))+" && "+outside, before)
}

// TestUndoAcrossGap takes back a mistake from before a restore.
func TestUndoAcrossGap(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	backend := harness.StartServer(t, harness.Keelson, "--history-retention=1h", "--datastore", "sqlite")
	i := incident{startOn(t, backend), t, "shop"}
	i.run("k create ns $NS; for name in edited deleted; do k create cm $name --from-literal=a=good; done")
	undo, file := i.undo(), filepath.Join(backend.Dir, "snapshot.db")
	i.run(`k patch cm edited -p '{"data":{"a":"bad"}}'; k delete cm deleted`)
	i.etcdctl(t, "snapshot", "save", file)
	i.run("k create cm discarded")
	backend.Kill()
	i.run("keelson restore --yes " + file + " --data-dir=" + filepath.Join(backend.Dir, "data"))
	backend.Restart()
	i.await("k get cm edited && k get --raw=/readyz")
	i.run("keelson log -n $NS", "gap: ")
	i.run(undo, "~configmap/discarded")
	i.run("k get cm edited deleted -o jsonpath={..data.a}", "good good")
}
