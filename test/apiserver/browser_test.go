package apiserver

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestBrowser follows an incident through the web UI, from the overview to the undo. Its screenshot plan-light.png is docs/web.png.
func TestBrowser(t *testing.T) {
	tier.Scheduled(t, "browser")
	i, _, auditLog := startAudited(t)
	const upgrade = "as ci helm upgrade --install cache $DATA/cache --set-string tag="
	i.run(upgrade + "1.28")
	before, began := i.state(), i.nextSecond()
	for _, step := range []string{
		upgrade + "1.29", "as alice k create quota pods --hard=pods=4", "as bob k scale deploy/web --replicas=6", "as alice k delete cm/settings",
	} {
		i.pause()
		i.run(step)
	}
	i.await("k get events | grep 'exceeded quota'")

	zone, err := time.LoadLocation("Asia/Kolkata")
	testaid.Must(t, err)
	b := startBrowser(t)
	b.emulate("setTimezoneOverride", params{"timezoneId": zone.String()})
	b.login(filepath.Dir(auditLog), i.backend.Endpoint, "--audit-log=audit.log")

	created, err := time.Parse(time.RFC3339, i.run("field quota/pods metadata.creationTimestamp"))
	testaid.Must(t, err)
	b.shows("main section", "helm upgraded shop/cache, 14 objects", "image 1.28 → 1.29", "ago) by ci/deployer", "by alice", "by bob",
		created.In(zone).Format("15:04:05 ("), "~replicaset", "~sh.helm.release")
	b.inEachLook("overview", func() { b.shows("#warnings", "FailedCreate", "exceeded quota") })
	b.click("//*[@id='controllers']/summary")
	b.shows("#controllers", "replicaset.apps/")

	const helmRow = "//li[contains(b, 'helm upgraded')]"
	b.click(helmRow + "//summary")
	b.click(helmRow + "//details//a")
	b.shows(".pairs", "image: cache:1.28", "image: cache:1.29")
	b.inEachLook("object", func() { b.shows(".versions", "ci/deployer (helm)") })

	b.open("changes?namespace=shop&since=" + began.In(zone).Format(time.DateTime))
	b.shows(".operations", "helm upgraded", "~helm installed")
	b.click("//li[contains(b, 'quota')]//a[.='undo from here']")
	b.shows(".plan", "Back to revision", "configmap/settings -n shop\n(deleted by alice at", "spec.replicas: 6 → 2", created.In(zone).Format("at 15:04:05"))
	b.inEachLook("plan", func() {
		if colors := b.value("new Set(['delete', 'revert', 'recreate'].map((s) => getComputedStyle($('.plan span.' + s)).color)).size"); colors != "3" {
			t.Errorf("three actions have %s colors", colors)
		}
		const broken = "[...document.querySelectorAll('#undo span')].filter((s) => !s.children.length && s.textContent.includes('--'))" +
			".some((s) => s.getClientRects().length > 1)"
		if b.value(broken) != "false" {
			t.Error("a line can break within a flag")
		}
	})
	b.shows(".plan", strings.TrimPrefix(b.value("$('.chart .moment').textContent"), "back to"))
	runCommand := func() string {
		return i.run("cd " + filepath.Dir(auditLog) + "; " + b.value("$('#command').textContent") + " --yes")
	}
	runCommand()
	b.click(helmRow + "//a[.='undo this']")
	b.shows(".plan", "Only this operation: helm upgraded", "clusterrole", "~/web")
	i.wantState(before, runCommand())

	// The overview follows the store, keeps what the reader has opened, and shows markup as text.
	b.click("//nav/a[.='Overview']")
	b.click("//*[@id='controllers']/summary")
	i.run(`k annotate cm/settings note='<img src=x>' --field-manager='<i>x</i>' --as='<b>eve' --as-group=system:masters`)
	b.shows("#operations", "<i>x</i> changed", "<img src=x>", "<b>eve", "replicaset.apps/")
}
