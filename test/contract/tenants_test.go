package contract

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// intrusions are all ways to reach another tenant's data. OTHER is the name of that
// tenant, LEASE the lease of its key, and OWN the name of the tenant that tries.
const intrusions = `
	- get /OTHER/key → PD permission denied
	- get /OTHER/ /OTHER0 → PD permission denied
	- get / /OTHER0 → PD permission denied
	- get "\x00" "\x00" → PD permission denied
	- get /OTHER/key serializable → PD permission denied
	- stream /OTHER/ /OTHER0 → PD permission denied
	- put /OTHER/key 1 → PD permission denied
	- put /OTHER/key "" ignore_value → PD permission denied
	- put /OTHER/new 1 → PD permission denied
	- put /OWN/key 1 lease=LEASE → PD permission denied
	- del /OTHER/key → PD permission denied
	- del "\x00" "\x00" → PD permission denied
	- txn ?/OTHER/key → PD permission denied
	- txn =/OWN/key | -/OTHER/key → PD permission denied
	- txn ( =/OWN/key | ( =/OTHER/key ) ) → PD permission denied
	- txn +/OWN/key ^/OTHER/key → PD permission denied
	- watch /OTHER/key → created=true id=-1 rpc error: code = PermissionDenied desc = etcdserver: permission denied
	- watch "\x00" "\x00" → created=true id=-1 rpc error: code = PermissionDenied desc = etcdserver: permission denied
	- ttl LEASE keys → PD permission denied
	- keepalive LEASE → PD permission denied
	- revoke LEASE → PD permission denied
	- leases → PD permission denied
	- lock /OTHER/lock → Unknown permission denied
	- leader /OTHER/election → Unknown permission denied
	- compact 2 → PD permission denied
	- snapshot → PD permission denied
	- hash → PD permission denied
	- hashkv → PD permission denied
	- disarm → PD permission denied
	- user OTHER → PD permission denied
	- role OTHER → PD permission denied
	- users → PD permission denied
	- roles → PD permission denied
	- passwd OTHER x → PD permission denied
	- deluser OTHER → PD permission denied
	- grant OWN OTHER → PD permission denied
	- allow OWN RW /OTHER/ → PD permission denied
	- disable → PD permission denied
`

// TestTenants has a hundred tenants, as Kamaji sets them up: each with a certificate, a
// user, a role and a prefix. Each tries to reach the data of others in every way, and
// reads with the range of all keys. In a cluster, where the nodes share no address,
// tokens replace the certificates.
func TestTenants(t *testing.T) {
	t.Parallel()
	tenants := tier.Cases(100, 10)
	if os.Getenv("KEELSON_TEST_DATASTORE") == "postgres" {
		tenants = min(tenants, 40) // each pair of tenants costs a round trip to the distant database
	}
	names := make([]string, tenants)
	for i := range names {
		names[i] = fmt.Sprintf("tenant%03d", i)
	}
	for _, backend := range harness.Backends(t) {
		t.Run(string(backend), func(t *testing.T) {
			t.Parallel()
			dir, address := t.TempDir(), harness.FreeAddress(t)
			writeCertificates(t, dir, names...)
			args := []string{"--bcrypt-cost=4"}
			cluster := backend == harness.Keelson && harness.InCluster()
			for _, a := range withCertificates("--client-cert-auth") {
				if !cluster {
					args = append(args, strings.NewReplacer("DIR", dir, "ADDRESS", address).Replace(a))
				}
			}
			e := newEnv(t, backend, args...)
			e.certificates, e.secure = dir, address
			e.transcript(someUsers)
			own := strings.NewReplacer
			for i, name := range names {
				e.transcript(own("OWN", name, "LEASE", fmt.Sprint(1000+i)).Replace(`
					root adduser OWN x
					root addrole OWN
					root allow OWN RW /OWN/ /OWN0
					root grant OWN OWN
					root lease LEASE
					root put /OWN/key OWN lease=LEASE
				`))
			}
			ways := strings.Split(strings.TrimSpace(intrusions), "\n")
			for i, name := range names {
				// The time limit is for a hang, so progress restarts it.
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				t.Cleanup(cancel)
				e.ctx = ctx
				var tenant *env
				if cluster {
					e.transcript("- login " + name + " x")
					with := *e
					with.ctx = e.as(name)
					tenant = &with
				} else {
					tenant = e.with(name)
				}
				tenant.transcript(own("OWN", name).Replace("- get /OWN/ /OWN0 → /OWN/key\n- txn =/OWN/key +/OWN/other\n- del /OWN/other"))
				for n, way := range ways {
					other := (i + 1 + n%(tenants-1)) % tenants
					tenant.transcript(own("OTHER", names[other], "LEASE", fmt.Sprint(1000+other), "OWN", name).Replace(way))
				}
				for _, other := range names {
					if other != name {
						tenant.transcript("- get /" + other + "/key → PD permission denied")
					}
				}
			}
			e.transcript("- login root r") // on a busy machine, its unused token has expired
			for _, name := range names {
				e.transcript(own("OWN", name).Replace("root get /OWN/ /OWN0 → /OWN/key\nroot user OWN → [\"OWN\"]\nroot role OWN → RW[\"/OWN/\",\"/OWN0\")"))
			}
		})
	}
}
