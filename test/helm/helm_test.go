package helm

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

const pageName = "docs/kubernetes/helm.md"

// awaitReady waits until a release has n pods, all ready, and returns them.
func (k *kubelet) awaitReady(release string, n int) (pods map[string]pod) {
	k.t.Helper()
	harness.Eventually(k.t, fmt.Sprint(n, " pods are ready"), func() bool {
		pods = k.running(release)
		return len(pods) == n && !slices.ContainsFunc(slices.Collect(maps.Values(pods)), func(p pod) bool { return !p.ready })
	})
	return pods
}

// replaced returns how many of the pods before are gone or have restarted.
func replaced(before, after map[string]pod) (n int) {
	for name, p := range before {
		if after[name].process != p.process {
			n++
		}
	}
	return n
}

// TestHelmPage installs, upgrades, scales and heals a Raft cluster while a client writes.
func TestHelmPage(t *testing.T) {
	tier.Scheduled(t, "helm")
	const section = "A Raft cluster"
	page, k := docspage.Open(t, pageName, section), startCluster(t)
	if set := page.Take(t, section, "IMAGE="); set != "IMAGE="+image {
		t.Fatalf("the page has %s", set)
	}
	install := page.Take(t, section, "helm install")
	k.run(install)
	l := k.startLoad("keelson")
	// settled checks that the pods are the voters, and how many of them are new.
	var pods map[string]pod
	settled := func(n, restarted int) {
		t.Helper()
		before := pods
		if pods = k.awaitReady("keelson", n); replaced(before, pods) != restarted {
			t.Fatalf("%d pods were replaced, want %d", replaced(before, pods), restarted)
		}
		if members := k.run(k.execPrefix(pods["keelson-0"]) + " etcdctl member list"); strings.Count(members, "\n") != n || strings.Count(members, ", false\n") != n {
			t.Fatalf("want %d voters:\n%s", n, members)
		}
		l.verify()
	}
	settled(3, 0)
	k.run("kubectl wait pdb/keelson --for=jsonpath={.status.disruptionsAllowed}=1 --timeout=3m")
	k.run(page.Take(t, section, "helm upgrade") + " --set image=" + nextImage)
	settled(3, 3)
	k.run(page.Take(t, section, "helm upgrade"))
	settled(5, 0)

	k.refused("helm upgrade keelson packaging/helm --reuse-values --set replicas=3", "cluster.shrinkFrom=5")
	k.refused("helm upgrade keelson packaging/helm --reuse-values --set mode=database,database.url=postgres://db/x", "without its data")
	k.run(strings.ReplaceAll(page.Take(t, section, "kubectl exec keelson-0 -- keelson member remove"), "kubectl exec keelson-0 --", k.execPrefix(pods["keelson-0"])))
	k.run(page.Take(t, section, "helm upgrade"))
	k.run(page.Take(t, section, "kubectl delete pvc data"))
	settled(3, 2)
	k.refused("helm upgrade keelson packaging/helm --reuse-values --set replicas=5", "left over")

	lose := page.Take(t, section, "kubectl delete pvc/")
	for _, name := range []string{"keelson-1", "keelson-0"} { // the second has created the cluster
		k.run(strings.ReplaceAll(lose, "keelson-1", name))
		settled(3, 1)
	}

	k.run("helm uninstall keelson --wait; kubectl wait --for=delete pod/keelson-{0,1,2} --timeout=10m")
	k.run(install)
	settled(3, 3)
}

// TestPostgres runs the page's release on PostgreSQL, with TLS and a password.
func TestPostgres(t *testing.T) {
	tier.Scheduled(t, "helm")
	const section = "On a database"
	page, k := docspage.Open(t, pageName, section), startCluster(t)
	ca := docspage.NewAuthority(t)
	db := docspage.StartDatabase(t, ca, hostAddress)
	k.run("echo 'hostssl all all 10.77.0.0/24 scram-sha-256' >> " + filepath.Join(db.Dir, "data", "pg_hba.conf"))
	for _, statement := range []string{"CREATE DATABASE keelson", "ALTER USER keelson PASSWORD 'secret'", "SELECT pg_reload_conf()"} {
		_, err := db.Query(statement)
		testaid.Must(t, err)
	}
	k.write("ca.crt", string(read(t, ca.CA)))
	k.write("password", "secret\n")
	k.write("database.yaml", strings.Replace(page.File(t, section), "db.example.com", hostAddress, 1))
	k.run(page.Take(t, section, "kubectl create secret"))
	k.run(page.Take(t, section, "helm install"))
	l, before := k.startLoad("shared-keelson"), k.awaitReady("shared", 3)
	l.verify()
	k.run("helm upgrade shared packaging/helm --reuse-values --wait --set replicas=2,image=" + nextImage)
	pods := k.awaitReady("shared", 2)
	if n := replaced(before, pods); n != 3 {
		t.Errorf("the upgrade has replaced %d pods", n)
	}
	l.verify()

	testaid.Must(t, db.Kill())
	harness.Eventually(t, "the pods leave the Service", func() bool { return k.endpoint("shared-keelson") == "" })
	for name, p := range pods {
		harness.Eventually(t, name+" is alive", func() bool { return p.answers(p.Spec.Containers[0].LivenessProbe) })
	}
	testaid.Must(t, db.Start())
	if n := replaced(pods, k.awaitReady("shared", 2)); n != 0 {
		t.Errorf("%d pods have restarted", n)
	}
	l.verify()
}

func TestMySQL(t *testing.T) {
	tier.Scheduled(t, "helm")
	k := startCluster(t)
	db := harness.StartMySQL(t, "bind-address="+hostAddress, "port=13306", "skip-name-resolve=on")
	_, err := db.Query("CREATE USER pods@'%' IDENTIFIED BY 'secret'; GRANT ALL ON *.* TO pods@'%'")
	testaid.Must(t, err)
	k.run("kubectl create secret generic db --from-literal=password=secret")
	k.run("helm install keelson packaging/helm --wait --set image=$IMAGE,replicas=2,mode=database,database.secret=db " +
		"--set 'database.url=mysql://pods@db.example.com:13306/keelson?ssl-mode=DISABLED&password-file=/etc/keelson/database/password'")
	k.startLoad("keelson").verify()
}

// TestBucket replaces the pod of the page's release, and with it the only copy outside MinIO.
func TestBucket(t *testing.T) {
	tier.Scheduled(t, "helm")
	const section, address = "On a bucket", hostAddress + ":19000"
	page, k := docspage.Open(t, pageName, section), startCluster(t)
	testaid.Must(t, os.MkdirAll(k.dir+"/minio/backups", 0o700))
	harness.StartProcess(t, k.dir, "minio", "env", "-i", "HOME="+k.dir, "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_ROOT_USER=tester",
		"MINIO_ROOT_PASSWORD=test-secret", os.Getenv("KEELSON_MINIO"), "server", "--address="+address, "minio")
	harness.Eventually(t, "MinIO serves", func() bool {
		resp, err := k.http.Get("http://" + address + "/minio/health/cluster")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
	k.write("s3.env", "AWS_ACCESS_KEY_ID=tester\nAWS_SECRET_ACCESS_KEY=test-secret\nAWS_ENDPOINT_URL_S3=http://"+address+"\n")
	k.run(page.Take(t, section, "kubectl create secret"))
	k.run(page.Take(t, section, "helm install"))
	l := k.startLoad("edge-keelson")
	for _, replace := range []string{"kubectl delete pod edge-keelson-0", "helm upgrade edge packaging/helm --reuse-values --wait --set image=" + nextImage} {
		before := k.awaitReady("edge", 1)
		l.verify()
		k.run(replace)
		if replaced(before, k.awaitReady("edge", 1)) != 1 {
			t.Errorf("%s: the pod is the same", replace)
		}
	}
	l.verify()
}

// TestValues checks the refusals, and that a packaged chart has the alerts and the dashboard.
func TestValues(t *testing.T) {
	tier.Scheduled(t, "helm")
	k := startCluster(t)
	k.run("helm lint --strict packaging/helm --set image=$IMAGE; helm package packaging/helm")
	const render = "helm template keelson keelson-*.tgz --set image=$IMAGE "
	for values, said := range map[string]string{
		"image=":                          "image is missing",
		"replica=3":                       "replica",
		"replicas=0":                      "minimum",
		"replicas=null":                   "replicas is empty",
		"mode=null":                       "mode is empty",
		"mode=raft":                       "must be one of",
		"mode=bucket":                     "needs bucket.url",
		"database.url=postgres://db/x":    "set mode=database",
		"settings.data-dir=/tmp":          "sets this flag itself",
		"settings.force-new-cluster=true": "a cluster of its own",
		"settings.client-cert-auth=false": "sets this flag itself",
		"mode=database,database.url=postgres://u:secret@db/x":             "has a password",
		"mode=database,database.url=postgres://u@server:secret@db/x":      "has a password",
		"mode=database,database.url=postgres://db/x?sslpassword=secret":   "has a password",
		"mode=database,database.url=postgres://db/x?scram_client_key=k":   "has a password",
		"mode=database,database.url=mysql://u@h:se/cret@/x":               "has a password",
		"mode=bucket,bucket.url=s3://b/p,settings.restore-if-empty=false": "sets this flag itself",
	} {
		k.refused(render+"--set "+values, said)
	}
	for _, values := range []string{
		"mode=database,database.url=postgres://u:hunter2/q@db:5432/x",
		"mode=database,database.url=postgres://u:1/hunter2?a=b@db/x",
		"mode=database,database.url=pg://u:hunter2@db/x",
		"mode=database,database.url=postgres://db/x?%70assword=hunter2",
		"mode=database,database.url=mysql://db/x?a=b&passwor%64=hunter2",
		"mode=bucket,bucket.url=s3://b/p?%73ecret=hunter2",
		"mode=bucket,bucket.url=s3://key:hunter2/q@b/p",
		"mode=bucket,bucket.url=s3://b/p?secretAccessKey=hunter2",
		"settings.continuous-backup=s3://key:hunter2@b/p",
	} {
		if out, err := k.try(render + "--set '" + values + "'"); err == nil || !strings.Contains(out, "may read pods") || strings.Contains(out, "hunter2") {
			t.Errorf("%s: %v, want a refusal without the secret:\n%.1000s", values, err, out)
		}
	}
	k.run(render + "--set 'mode=database,database.url=postgres://db:5432/x?user=u@server&options=-c%20a=b'")
	k.run(render + "--set mode=bucket,bucket.url=s3://b/team@site,replicas=null,podLabels=null")
	k.refused("helm template a.b keelson-*.tgz --set image=$IMAGE", "without dots")
	k.write("own.yaml", "enabled: true\ntls: {secret: own}\ncluster: {tokenSecret: own}\nsettings: {quota-backend-bytes: 100000000000}\n")
	if out := k.run(render + "--values own.yaml"); strings.Contains(out, "kind: Secret") || !strings.Contains(out, "bytes=100000000000") {
		t.Errorf("with own Secrets and a large number:\n%s", out)
	}
	k.run(render + "--set monitoring.dashboard=true | kubectl apply --dry-run=server --validate=strict --filename=-")

	var rule, alerts struct {
		Groups any
		Spec   struct{ Groups any }
	}
	testaid.Must(t, yaml.Unmarshal([]byte(k.run(render+"--set monitoring.alerts=true,monitoring.labels.a=b --show-only templates/monitoring.yaml")), &rule))
	testaid.Must(t, yaml.Unmarshal(read(t, k.dir+"/packaging/monitoring/alerts.yaml"), &alerts))
	if alerts.Groups == nil || !reflect.DeepEqual(rule.Spec.Groups, alerts.Groups) {
		t.Errorf("the PrometheusRule has %v", rule.Spec.Groups)
	}
	var dashboard struct{ Data map[string]string }
	testaid.Must(t, yaml.Unmarshal([]byte(k.run(render+"--set monitoring.dashboard=true --show-only templates/monitoring.yaml")), &dashboard))
	if got := dashboard.Data["keelson.json"]; !json.Valid([]byte(got)) || got != string(read(t, k.dir+"/packaging/monitoring/dashboard.json")) {
		t.Errorf("the dashboard is %.200s", got)
	}
}

// TestTemplateKeepsSecrets: Argo CD renders the chart for every sync, without access to the cluster.
func TestTemplateKeepsSecrets(t *testing.T) {
	tier.Scheduled(t, "helm")
	const section, render = "Argo CD and helm template", "helm template gitops packaging/helm --set image=$IMAGE"
	page, k := docspage.Open(t, pageName, section), startCluster(t)
	if first := k.run(render); first != k.run(render) || !strings.Contains(first, "set tls.secret and cluster.tokenSecret") {
		t.Fatalf("the output changes, or lacks the advice:\n%s", first)
	}
	create := page.Take(t, section, "helm template")
	k.run(create)
	before, err := k.secret("gitops-keelson-ca")
	testaid.Must(t, err)
	k.run(create + " && " + render + " | kubectl apply --filename=-")
	if after, err := k.secret("gitops-keelson-ca"); err != nil || !reflect.DeepEqual(before, after) {
		t.Errorf("the CA has changed: %v", err)
	}
	k.awaitReady("gitops", 3)
}

// TestEveryValueCounts: in every mode, a value changes the workload or is refused.
func TestEveryValueCounts(t *testing.T) {
	tier.Scheduled(t, "helm")
	k := startCluster(t)
	for _, mode := range []string{"cluster", "database,database.url=postgres://db/x", "bucket,bucket.url=s3://b/p"} {
		for _, value := range []string{
			"replicas=4711", "cluster.size=4711Gi", "cluster.storageClass=a4711", "cluster.tokenSecret=a4711", "database.secret=a4711",
			"bucket.secret=a4711", "tls.dnsNames[0]=a4711", "monitoring.labels.a=a4711", `podLabels.app\.kubernetes\.io/name=a4711`,
			"settings.snapshot-dir=s3://a4711", "podSecurityContext=null,priorityClassName=a4711",
		} {
			out, err := k.try("helm template keelson packaging/helm --show-only templates/workload.yaml --set image=$IMAGE,tls.secret=own,mode=" + mode + " --set '" + value + "'")
			_, workload, _ := strings.Cut(out, "apps/v1")
			if !strings.Contains(workload, "4711") && (err == nil || !strings.Contains(out, "has no effect")) {
				t.Errorf("mode=%s ignores %s: %v\n%.300s", mode, value, err, out)
			}
		}
	}
}

// TestLeftoverData: neither a new bucket nor a reinstallation silently leaves the data behind.
func TestLeftoverData(t *testing.T) {
	tier.Scheduled(t, "helm")
	k := startCluster(t)
	// No pod is needed, and none can be created without its service account.
	const chart = " packaging/helm --set image=$IMAGE,serviceAccountName=missing"
	k.run("helm install keelson" + chart + ",replicas=5; helm uninstall keelson")
	k.refused("helm install keelson"+chart, "set replicas=5")
	k.refused("helm install keelson"+chart+",mode=bucket,bucket.url=s3://b/old", "without its data")
	k.run("helm install keelson" + chart + ",replicas=5; helm uninstall keelson; kubectl delete configmap keelson")

	k.run("helm install keelson" + chart + ",mode=bucket,bucket.url=s3://b/old")
	const upgrade = "helm upgrade keelson packaging/helm --reuse-values --set bucket.url="
	k.run(upgrade + "s3://b/old/")
	k.refused(upgrade+"s3://b/new", "delete the ConfigMap keelson")
	k.run("kubectl delete configmap keelson; " + upgrade + "s3://b/new")

	const endpoint = upgrade + "s3://b/new,settings.snapshot-s3-endpoint="
	k.refused(endpoint+"https://a.example.com", "keep settings.snapshot-s3-endpoint")
	// An older chart did not record the endpoint.
	k.run(`kubectl patch configmap keelson -p '{"data": {"bucketEndpoint": null}}' && ` + endpoint + "https://a.example.com")
	k.run(endpoint + "https://a.example.com/")
	k.refused(endpoint+"https://b.example.com", "keep settings.snapshot-s3-endpoint")
}

// TestChangedValues: an upgrade neither ignores a change nor silently loses the data or the token.
func TestChangedValues(t *testing.T) {
	tier.Scheduled(t, "helm")
	k := startCluster(t)
	const chart = " packaging/helm --set image=$IMAGE,serviceAccountName=missing" // as in TestLeftoverData
	const upgrade = "helm upgrade keelson packaging/helm --reuse-values "
	certificate := func() *x509.Certificate {
		files, err := k.secret("keelson-tls")
		testaid.Must(t, err)
		pair, err := tls.X509KeyPair(files["tls.crt"], files["tls.key"])
		testaid.Must(t, err)
		return pair.Leaf
	}
	k.run("helm install keelson" + chart)
	client, err := k.secret("keelson-client")
	testaid.Must(t, err)
	k.run(upgrade + "--set tls.dnsNames[0]=new.example.com,tls.dnsNames[1]=192.0.2.1,tls.dnsNames[2]=2001:db8::1,replicas=5")
	renewed, roots := certificate(), x509.NewCertPool()
	roots.AppendCertsFromPEM(client["ca.crt"])
	for _, host := range []string{"new.example.com", "192.0.2.1", "2001:db8::1"} {
		if _, err := renewed.Verify(x509.VerifyOptions{DNSName: host, Roots: roots}); err != nil {
			t.Error(err)
		}
	}
	k.refused(upgrade+"--set replicas=3", "even a failed one, set replicas=5")
	k.run(upgrade + "--set replicas=3,cluster.shrinkFrom=5")
	if !certificate().Equal(renewed) {
		t.Error("an upgrade with the same names has replaced the certificate")
	}
	k.run("kubectl get secret keelson-token -o yaml >token.yaml; kubectl delete secret keelson-token")
	k.refused(upgrade, "keelson-token is missing")
	k.run("kubectl create -f token.yaml && " + upgrade + "--set cluster.tokenSecret=own")
	k.refused(upgrade+"--set cluster.tokenSecret=", "keep cluster.tokenSecret")

	const change = "helm upgrade db packaging/helm --reuse-values --set database.url="
	k.run("helm install db" + chart + ",mode=database,database.url=postgres://u@db/old")
	k.run(change + "'postgres://other@db/old?sslmode=require'")
	k.refused(change+"mysql://u@db/old", "the data is in PostgreSQL,")
	k.refused(change+"postgres://u@db/new", "the data is in db/old,")
	k.refused(change+"'postgres://u@db/old?schema=new'", "the data is in db/old,")
	k.run("kubectl delete configmap db-keelson; " + change + "postgres://u@db/new")
	k.run("kubectl delete configmap db-keelson; " + change + "postgres://u@db")
	k.refused(change+"postgres://other@db", "the data is in u@db,")
	k.run(change + "'postgres://db?user=u',tls.secret=own")
	k.refused(change+"'postgres://db?user=other'", "the data is in u@db,")
	k.refused(change+"postgres://u@db,tls.secret=", "keep tls.secret")
	k.run(`kubectl patch configmap db-keelson -p '{"data": {"tlsSecret": null}}' && ` + change + "postgres://u@db,tls.secret=")
	for _, name := range []string{"service", "servicefile", "hostaddr"} {
		k.refused(change+"'postgres://u@db?"+name+"=a'", "the data is in u@db,")
	}
	// The ConfigMap of an older chart lacks the service, even if the URL had one.
	k.run(`kubectl patch configmap db-keelson -p '{"data": {"databaseFormat": null}}' && ` + change + "'postgres://u@db?service=a'")
	k.refused(change+"'postgres://u@db?service=b'", "the data is in u@db service=a,")
}

func TestProtect(t *testing.T) {
	tier.Scheduled(t, "helm")
	k := startCluster(t)
	const chart = " keelson packaging/helm --set image=$IMAGE,serviceAccountName=missing" // as in TestLeftoverData
	for _, step := range []struct{ command, want string }{
		{"helm install" + chart, "3"},
		{"helm upgrade" + chart, "3"},
		{"helm upgrade" + chart + ",settings.snapshot-schedule=none", "1"},
		{`kubectl patch configmap keelson -p '{"data":{"protect":null}}' && helm upgrade` + chart, "0"}, // as from an older chart
		{"helm upgrade" + chart + ",protect=true", "3"},
		{"helm upgrade" + chart + ",protect=false", "0"},
	} {
		k.run(step.command)
		got := k.run("helm get manifest keelson | grep -cE 'history-retention=24h|snapshot-schedule=@daily|restore-if-empty' || :")
		if strings.TrimSpace(got) != step.want {
			t.Errorf("%s: %s of the flags are set, want %s", step.command, got, step.want)
		}
	}
}
