package switchover

import (
	"encoding/json"
	"fmt"
	"testing"
	"testing/fstest"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedClusterMove pins the journal, alarms and keys of a migration of several nodes, as release e7c2cb4
// writes them. A later version must be able to finish that migration.
func TestReleasedClusterMove(t *testing.T) {
	const stored = `{"Kubeadm":true,"Etcd":true,"Old":"/var/lib/etcd","UID":"u","EtcdFlags":null,"EtcdYAML":"",` +
		`"OnKeelson":true,"Unfinished":true,"Abandoned":0,"StoreID":"s","Copied":[7],` +
		`"Cluster":{"Members":[{"Name":"a","PeerURL":"https://a:2380"},{"Name":"b","PeerURL":"https://b:2380"}],"Self":1,` +
		`"APIServer":"https://b:6443",` +
		`"TLS":{"Endpoint":"https://b:2379","CA":"/ca","Cert":"/crt","Key":"/key","PeerCA":"/peer","Secret":"/s"},` +
		`"ID":"move","Back":true,"Stage":"voted","CopyRevision":9,"Digest":"d","MemberIDs":{"https://a:2380":5}},` +
		`"AbandonedNode":3,"Unserved":true}`
	j, err := readJournal(fstest.MapFS{JournalFile[1:]: {Data: []byte(stored)}})
	testaid.Must(t, err)
	if again, err := json.Marshal(j); string(again) != stored {
		t.Fatalf("the journal has lost a field: %v\n%s", err, again)
	}
	for want, got := range map[string]any{
		"[7740934575351157777 7741114985523009908 7740967828445045140]": []alarm{j.Cluster.fence(1), j.Cluster.vote(1), j.Cluster.seal(9)},

		"[begun copied voted decided]": []stage{stageBegun, stageCopied, stageVoted, stageDecided},

		"[.keelson/migrate/open .keelson/migrate/closed]":                             []string{keyOpen, keyClosed},
		"[.keelson/migrate/ready/ .keelson/migrate/pending/ .keelson/migrate/store/]": []string{keyReady, keyPending, keyStore},
	} {
		if fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}
