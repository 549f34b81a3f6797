package inspect_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestUndeleteWorkloadHistory: a workload's own dependents follow the same rules as in a namespace.
func TestUndeleteWorkloadHistory(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	owned := func(uid, apiVersion, kind, owner string) string {
		return `"uid":"` + uid + `","ownerReferences":[{"apiVersion":"` + apiVersion + `","kind":"` + kind + `","uid":"` + owner + `","controller":true}],`
	}
	const manual = `"annotations":{"cronjob.kubernetes.io/instantiate":"manual"},`
	objects := [][5]string{
		{"deployments/shop/web", "apps/v1", "Deployment", `"uid":"web",`},
		{"cronjobs/shop/nightly", "batch/v1", "CronJob", `"uid":"nightly",`},
		{"replicasets/shop/old", "apps/v1", "ReplicaSet", owned("old", "apps/v1", "Deployment", "web"), `,"spec":{"replicas":0}`},
		{"replicasets/shop/new", "apps/v1", "ReplicaSet", owned("new", "apps/v1", "Deployment", "web"), `,"spec":{"replicas":1}`},
		{"jobs/shop/by-hand", "batch/v1", "Job", manual + owned("by-hand", "batch/v1", "CronJob", "nightly")},
		{"jobs/shop/scheduled", "batch/v1", "Job", owned("scheduled", "batch/v1", "CronJob", "nightly")},
	}
	for _, o := range objects {
		s.Object("/registry/"+o[0], o[1], o[2], o[3], o[4])
	}
	for _, o := range objects {
		s.Remove("/registry/" + o[0])
	}
	s.Undeletes("deploy/web -n shop", "web", clitest.ExitOK, "replicaset.apps/old -n shop", "replicaset.apps/new -n shop")
	s.Undeletes("deploy/web -n shop --include=history", "old web", clitest.ExitOK)
	s.Undeletes("cronjob/nightly -n shop", "nightly by-hand", clitest.ExitOK, "job.batch/scheduled -n shop")
}
