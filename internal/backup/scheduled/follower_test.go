package scheduled

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestFollowerRecovers: a process that makes no backups sees the end of an outage, and the backup of another.
func TestFollowerRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		follower, leader := newFixture(t, "@daily", "7"), newFixture(t, "@daily", "7")
		place := filepath.Join(leader.dir, "share")
		follower.opt.Place, leader.opt.Place = objstore.Directory(place), objstore.Directory(place)
		follower.mine.Store(false)
		testaid.Must(t, os.WriteFile(place, nil, 0o600))
		go follower.run(t, 2*day)
		time.Sleep(day + time.Hour + time.Second)
		if follower.metric(t, "unusable") != 1 {
			t.Error("the outage is not reported")
		}
		testaid.Must(t, os.Remove(place))
		leader.run(t, 5*time.Minute)
		if unusable, age := follower.metric(t, "unusable"), follower.metric(t, "age_seconds"); unusable != 0 || age > 300 {
			t.Errorf("unusable is %v, and the newest backup is %v s old", unusable, age)
		}
		time.Sleep(day)
	})
}
