package undelete

import (
	"strings"
	"testing"
)

func TestKeysReturn(t *testing.T) {
	t.Parallel()
	expand := strings.NewReplacer(
		"CRD", "apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "SHIP", "test.io/ships/n/argo",
		"+CERT", "cert-manager.io/certificates/n/ca spec.secretName=tls", "CERT", "cert-manager.io/certificates/n/ca",
		"+KEY", `secrets/n/tls data={"tls.key":"b2xk"} metadata.annotations={"cert-manager.io/certificate-name":"ca"}`, "KEY", "secrets/n/tls",
		"+REQUEST", `cert-manager.io/certificaterequests/n/r kind=CertificateRequest owner=cert-manager.io/certificates/n/ca `+
			`metadata.annotations={"cert-manager.io/certificate-name":"ca"}`,
	).Replace
	const (
		certificate = "/registry/CERT"
		pause       = "configmaps/other/c"
		command     = "keelson undo secret/tls -n n --revision=3 --include=controlled"
	)
	for name, tt := range map[string]struct {
		history, args, include string
		backup                 bool
		quick                  bool // no time passes between the steps
		want, lost             string
		incomplete             bool
	}{
		"with a resource that went before its definition": {
			history: "CRD; SHIP; secrets/n/s owner=SHIP; -SHIP; -secrets/n/s; -CRD",
			args:    "/registry/CRD", include: "earlier", quick: true, want: "s@4 ships.test.io@2 argo@3",
		},
		"but not without it": {
			history: "CRD; SHIP; secrets/n/s owner=SHIP; -SHIP; -secrets/n/s; -CRD",
			args:    "/registry/CRD", quick: true, want: "ships.test.io@2",
		},
		"replaced in a new namespace": {
			history: `namespaces/n; +KEY; namespaces/n deleting; -KEY; -namespaces/n; namespaces/n; KEY data={"tls.key":"bmV3"}`,
			args:    "ns/n", want: "n@2 tls@3", lost: command,
		},
		"while a new key is being issued": {history: "+CERT; +KEY; -KEY; +REQUEST", args: "secret/tls", want: "tls@3"},
		"deleted after its Certificate":   {history: "+CERT; +KEY; -CERT; -KEY", args: certificate, want: "tls@3 ca@2"},
		"deleted before its Certificate":  {history: "+CERT; +KEY; -KEY; -CERT", args: certificate, want: "tls@3 ca@2"},
		"and unreadable": {
			history: "+CERT; KEY junk; -KEY; -CERT",
			args:    certificate, want: "tls@ ca@2", lost: "cannot be read", incomplete: true,
		},
		"deleted just before the namespace of its Certificate": {
			history: "namespaces/n; +CERT; +KEY; -KEY; namespaces/n deleting; -CERT; -namespaces/n",
			args:    "ns/n", quick: true, want: "n@2 tls@4 ca@3",
		},
		"both in a backup":        {history: "+CERT; +KEY", args: certificate, backup: true, want: "tls@3 ca@2"},
		"one that exists":         {history: "+CERT; +KEY; -CERT", args: certificate, want: "ca@2"},
		"one that was replaced":   {history: "+CERT; +KEY; -KEY; +KEY; -CERT", args: certificate, want: "ca@2"},
		"only the replacement":    {history: "+CERT; +KEY; -KEY; +KEY; -KEY; -CERT", args: certificate, want: "tls@5 ca@2"},
		"one deleted long before": {history: "+CERT; +KEY; -KEY; " + pause + "; -CERT", args: certificate, want: "ca@2"},
		"one deleted long after":  {history: "+CERT; +KEY; -CERT; " + pause + "; -KEY", args: certificate, want: "ca@2"},
	} {
		t.Run(name, func(t *testing.T) {
			history := record(t, expand(tt.history))
			if tt.quick {
				for i := range history.versions {
					history.versions[i].Time = timeOf(1)
				}
			}
			store := serve(t, history)
			store.Server, store.InUse = !tt.backup, !tt.backup
			p := plan(t, store, expand(tt.args), Request{Apply: true, Include: strings.Fields(tt.include)})
			if got := restored(p); got != tt.want || (p.Incomplete != nil) != tt.incomplete {
				t.Errorf("restores %q and fails with %v; want %q", got, p.Incomplete, tt.want)
			}
			if lost := strings.Join(p.Lost, "\n"); (lost == "") != (tt.lost == "") || !strings.HasSuffix(lost, tt.lost) {
				t.Errorf("warns of %q, want %q", lost, tt.lost)
			}
		})
	}
}
