package apiserver

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// nextSecond returns a time after all writes so far, once it has come.
func (i incident) nextSecond() time.Time {
	next := time.Now().Truncate(time.Second).Add(time.Second)
	harness.Eventually(i.t, "the next second begins", func() bool { return time.Now().After(next) })
	return next
}

func (i incident) since() string { return " --since=" + i.nextSecond().Format(time.RFC3339) }

// wantScreen checks that a summary fits on 24 lines of 120 columns.
func (i incident) wantScreen(screen string, says ...string) {
	i.t.Helper()
	i.t.Log("\n" + screen)
	if lines := strings.Count(screen, "\n"); lines > 24 || !testaid.Shows(i.t, screen, says...) {
		i.t.Errorf("got %d lines, want at most 24 with %q", lines, says)
	}
	for line := range strings.SplitSeq(screen, "\n") {
		if utf8.RuneCountInString(line) > 120 && !strings.Contains(line, "--audit-log") { // a command must stay whole
			i.t.Errorf("too long: %s", line)
		}
	}
}

// row returns the flag that selects the row with a text.
func (i incident) row(screen, text string) string {
	i.t.Helper()
	found := regexp.MustCompile(`(?m)^(\d+) .*` + regexp.QuoteMeta(text)).FindStringSubmatch(screen)
	if found == nil {
		i.t.Fatalf("no row has %q:\n%s", text, screen)
	}
	return " --operation=" + found[1]
}

// startAudited starts a cluster with the settings of docs/audit.md, the users alice and bob, and the pipeline ci.
// It returns the page, with the paths of this cluster.
func startAudited(t *testing.T) (_ incident, page, auditLog string) {
	text, err := os.ReadFile("../../docs/audit.md")
	testaid.Must(t, err)
	dir := harness.TempDir(t)
	page = strings.NewReplacer("/var/log/kubernetes", dir, "/etc/kubernetes", dir).Replace(string(text))
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(page, -1)
	testaid.Must(t, os.WriteFile(dir+"/audit.yaml", []byte(blocks[0][1]), 0o600))
	testaid.Must(t, os.WriteFile(dir+"/tokens", []byte("a,alice,1,system:masters\nb,bob,2,system:masters\nm,mallory,3\n"), 0o600))
	flags := strings.Fields(strings.ReplaceAll(blocks[1][1], "- ", "--"))[1:]
	backend := harness.StartServer(t, harness.Keelson, "--history-retention=24h")
	c := startOn(t, backend, append(flags, "--token-auth-file="+dir+"/tokens", "--event-ttl=1h")...)
	c.startControllers(t, "--use-service-account-credentials")
	c.defineShips(t)
	i := c.newIncident(t, "shop", "")
	i.run(`login alice a; login bob b; login mallory m; kubectl create ns ci; kubectl -n ci create sa deployer
		kubectl create clusterrolebinding ci --clusterrole=cluster-admin --serviceaccount=ci:deployer
		login ci $(kubectl -n ci create token deployer)`)
	i.await("as ci k get cm")
	return i, page, filepath.Join(dir, "audit.log")
}

// TestAudit names two people, a pipeline and a controller, and takes back the work of each alone.
func TestAudit(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	i, page, file := startAudited(t)
	before, since, at := i.state(), i.since(), time.Now()
	i.nextSecond()
	i.run(`as bob k set image deploy/web web=web:2 --dry-run=server; as ci k set image deploy/web web=web:1.29
		as mallory k delete cm/settings || as alice k delete cm/settings
		as bob k scale deploy/web --replicas=5; as bob k patch secret/password -p '{"stringData":{"password":"hunter2"}}'
		as alice k scale sts/db --replicas=0; as bob k --as=carol --as-group=system:masters label ship/argo a=b`)
	audit := " --audit-log=" + file
	log := "keelson log -n shop" + since + audit
	i.await(log + " | grep 'kube-system/deployment-controller (kube-controller-manager) *replicaset.*created'")
	screen := i.run(log + " --operations")
	i.wantScreen(screen, "~mallory", "~unknown", "~aHVudGVyMg",
		"ci/deployer   kubectl changed deployment shop/web: image 1.28 → 1.29\n",
		"alice         deleted configmap shop/settings\n",
		"bob           kubectl changed deployment shop/web: replicas 2 → 5\n",
		"bob           kubectl changed secret shop/password: data.password changed\n",
		"bob as carol  kubectl changed ship shop/argo: labels.a → b\n")
	i.run(log+" --by=system:serviceaccount:ci:deployer -o json", `"user":{"name":"system:serviceaccount:ci:deployer"}`, "~alice")
	i.run("cat "+file, "~hunter2", "~aHVudGVyMg", `~"resource":"leases"`, `~"verb":"get"`)
	size, err := strconv.Atoi(strings.TrimSpace(i.run("echo $(($(wc -c <" + file + ") / $(wc -l <" + file + ")))")))
	t.Logf("%d bytes per event", size)
	if err != nil || size < 750 || size > 1300 {
		t.Error("the manual says about 1 KiB", err)
	}

	// Two API servers, of which one has rotated its log.
	i.run("sed -n '1~2p' " + file + " >a.log; sed -n '2~2p' " + file + " | gzip >b.log.1.gz; touch b.log\n" +
		"diff <(" + log + " --by=alice,bob) <(keelson log -n shop --by=alice,bob --audit-log=a.log --audit-log=b.log" + since + ")")

	take := func(prefix string) string {
		return strings.Replace(regexp.MustCompile(prefix+".*").FindString(page), "10:14", at.Format(time.RFC3339), 1)
	}
	i.run(take("keelson log -A"), "bob (kubectl-patch)")
	i.run(take("keelson undo")+" --yes", "settings -n shop (deleted by alice at", "spec.replicas: 0 → 1", "changed by bob with kubectl-patch")
	footer := regexp.MustCompile(`:  (keelson .*)`).FindAllStringSubmatch(screen, -1)
	i.run(footer[0][1], "ship.test.keelson.io/argo -n shop: labels.a → b")
	i.run(footer[1][1] + " --yes")

	undo := "keelson undo --yes" + audit
	out := i.run(undo + i.row(screen, "image"))
	i.run("is deploy/web spec.replicas 5; is deploy/web .image web:1.28")
	i.run(undo+i.row(screen, "image"), "Nothing to undo")
	i.run(lastLine(out) + " --yes; is deploy/web .image web:1.29")
	for _, text := range []string{"image", "2 → 5", "secret"} {
		out = i.run(undo + i.row(screen, text))
	}
	i.wantState(before, out)

	// The log tells a Job's kubectl from a person's.
	byTime := i.undo() + audit
	i.nextSecond()
	i.run(`as alice k label cm/settings a=b; as ci edit kubectl secret/password 'data: {password: AAAA}'`)
	i.run(byTime+" --exclude=alice", "no steps", "because of --exclude", "may be the only copy")
	i.fails(byTime+" --by=alicia", "no writer has that name")
	i.run(byTime+" --by=ci/deployer", "password -n shop: reverted")

	i.await("k get pod/db-0")
	i.pause()
	i.run("as alice k delete pod/db-0; "+log+" --operations --by=alice", "deleted pod shop/db-0\n")
}

// oneRow checks that a command makes one row, which goes back.
func (i incident) oneRow(command, row string, says ...string) {
	i.t.Helper()
	before, since := i.state(), i.since()
	i.run(command)
	screen := i.run("keelson log -n $NS --operations" + since)
	i.wantScreen(screen, says...)
	if rows := len(regexp.MustCompile(`(?m)^\d`).FindAllString(screen, -1)); rows != 1 {
		i.t.Fatalf("%s makes %d rows", command, rows)
	}
	i.wantState(before, i.run("keelson undo -n $NS --yes"+i.row(screen, row)))
	i.pause()
}

// pause ends the current operation.
func (i incident) pause() {
	for range 3 {
		i.nextSecond()
	}
}

func TestOperations(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	i := startForUndo(t).newIncident(t, "shop", "")
	i.pause()
	i.oneRow("k apply -f $DATA/blog", "kubectl apply changed", "objects in shop: replicas 2 → 1 (web)")
	i.oneRow("k delete all --all --wait=false --ignore-not-found", "deleted 4 objects in shop: statefulset db; deployment web")
	i.oneRow("k get cm/settings -o yaml | sed s/live/test/ | k replace --force -f -", "kubectl replaced configmap shop/settings")
	i.oneRow("k delete crd ships.test.keelson.io", "deleted crd ships.test.keelson.io with 1 object: ship shop/argo")
	i.oneRow("k delete ns shop", "deleted namespace shop with", "pvc data-db-0; secret password; statefulset db")
}

func TestHelmOperations(t *testing.T) {
	tier.Scheduled(t, "helm")
	i := startForUndo(t).newIncident(t, "shop", "")
	const upgrade = "helm upgrade --install cache $DATA/cache --history-max=2 --set hook=1,shards=80 --set-string tag="
	i.oneRow(upgrade+"1.27", "helm installed shop/cache, 81 objects: deployment cache")
	i.run(upgrade + "1.27; " + upgrade + "1.28")
	const outside = "helm history cache; field clusterrole/cache metadata.labels"
	before := i.run(outside)
	i.oneRow(upgrade+"1.29", "helm upgraded shop/cache, 81 objects: image 1.28 → 1.29 (cache)\n")
	i.oneRow(upgrade+"1.30 --wait --timeout=5s || true", "helm upgraded shop/cache (failed), 81 objects")
	i.oneRow("helm rollback cache", "helm rolled back shop/cache, 81 objects: image 1.28 → 1.27")
	i.oneRow("helm uninstall cache", "helm uninstalled shop/cache, 81 objects: deployment cache")
	i.run(outside, before)

	since := i.since()
	i.run(upgrade + "1.31 & helm install app $DATA/chart --set tag=other; wait $!")
	i.run("keelson undo -n shop --yes"+i.row(i.run("keelson log -n shop --operations"+since), "shop/cache"), "~/app")
	i.run("helm status app; k get deploy/app; "+outside, before)
}
