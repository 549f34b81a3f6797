package upstream

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestE2E runs etcd's end-to-end tests, except those about etcd's internals.
func TestE2E(t *testing.T) {
	tier.Scheduled(t, "upstream")
	suite{
		pkg: "e2e",
		different: []exception{
			{"a second voter that the first cannot reach would end the majority", []string{`TestCtlV3MemberAdd`}},
			{"a learner may be added while others are down", []string{`TestCtlV3MemberAddAsLearnerWithOneMemberDown/.*,_reject_adding_member`}},
			{"--discovery-token is refused", []string{`Test(TLS)?ClusterOf\dUsingV3Discovery_.*`}},
			{"snapshots are for etcd 3.6, too", []string{`TestCtlV3SnapshotVersion`}},
			{"there are no metrics of bbolt, of etcd's way to use Raft, and of its proxies", []string{`TestNoMetricsMissing/.*`}},
			{"the test damages a database of bbolt", []string{`TestHTTPLivezReadyzHandler/corrupt`}},
		},
		leftOut: []exception{
			{"they read or change the files of a stopped etcd", []string{
				`TestBreakConsistentIndexNewerThanSnapshot`, `TestCompactHashCheckDetectCorruption.*`, `TestCtlV3DefragOffline`, `TestEtcdCorruptHash`,
				`TestEtctlutlMigrate`, `TestForceNewCluster_MemberCount`, `TestPeriodicCheckDetectsCorruption`,
			}},
			{"they wait for lines of etcd's log", []string{
				`TestBootstrapDefragFlag`, `TestConnectionRejectMessage`, `TestEtcdDeprecatedFlags`, `TestEtcdListenMetricsURLsWithMissingClientTLSInfo`,
				`TestEtcdPeerNameAuth`, `TestServerJsonLogging`, `TestSnapshotCatchupEntriesFlag`, `TestV2DeprecationEnforceDefaultValue`, `TestV2DeprecationNotYet`,
				`TestWarningApplyDuration`,
			}},
			{"they need an etcd that is built with failpoints", []string{
				`TestDefragNoSpace`, `TestFailoverOnDefrag`, `TestIssue20271`, `TestLeaseRevoke.*`, `TestRecoverSnapshotBackend`, `TestReproduce17780`,
				`TestReproduce19406`, `TestResumeCompactionOnTombstone`, `TestSnapDB.*`,
			}},
			{"they need an older etcd", []string{
				`TestClusterUpgradeAfterPromotingMembers`, `TestDowngrade.*`, `TestMixVersions.*`, `TestReleaseUpgrade.*`, `TestV2DeprecationSnapshot.*`,
			}},
			{"it waits forever for empty nodes to found a cluster at a running one's peer URLs, which keelson refuses", []string{`TestInPlaceRecovery`}},
			{"they are about etcd's proxies", []string{`TestGateway`, `TestGrpc[Pp]roxy.*`}},
			{"they measure times, or have hardly enough of it on two cores for hundreds of commands", []string{
				`TestCtlV3AuthCertCNWithWithConcurrentOperation`, `TestCtlV3AuthFromKeyPerm`, `TestWatchDelayFor.*`,
			}},
			{"they need a file of etcd's repository, or a way to the internet", []string{`TestEtcdExampleConfig`, `TestEtcdPeerLocalAddr`}},
		},
	}.run(t)
}
