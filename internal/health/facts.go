package health

import (
	"cmp"
	"math"
	"regexp"
	"slices"
	"strconv"
	"time"

	dto "github.com/prometheus/client_model/go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// alarmText matches an alarm among the errors of a StatusResponse. The spacing of protobuf's
// text format varies.
var alarmText = regexp.MustCompile(`(?:memberID:\s*(\d+)\s*)?alarm:\s*(\w+)`)

// ReadStatus takes the facts that etcd's API has.
func (n *Node) ReadStatus(s *pb.StatusResponse) {
	n.State, n.EtcdVersion = Up, s.Version
	n.Size, n.InUse, n.Quota = s.DbSize, s.DbSizeInUse, s.DbSizeQuota
	n.Committed, n.Applied = s.RaftIndex, s.RaftAppliedIndex
	n.setLeads(s.Leader != 0 && s.Leader == s.GetHeader().GetMemberId())
	for _, text := range s.Errors {
		if m := alarmText.FindStringSubmatch(text); m != nil {
			id, _ := strconv.ParseUint(m[1], 10, 64) // 0 if it has none
			n.addAlarm(Alarm{Type: m[2], Member: FormatID(id)})
		}
	}
}

func (n *Node) setLeads(leads bool) {
	if n.Votes() {
		if n.Role = Follower; leads {
			n.Role = Leader
		}
	}
}

func (n *Node) addAlarm(a Alarm) {
	if !slices.Contains(n.Alarms, a) {
		n.Alarms = append(n.Alarms, a)
	}
}

// Metrics are a server's metrics, by name.
type Metrics map[string]*dto.MetricFamily

// Each calls fn for each series of a gauge or counter.
func (m Metrics) Each(name string, fn func(labels map[string]string, value float64)) {
	for _, series := range m[name].GetMetric() {
		labels := make(map[string]string)
		for _, l := range series.GetLabel() {
			labels[l.GetName()] = l.GetValue()
		}
		fn(labels, series.GetGauge().GetValue()+series.GetCounter().GetValue())
	}
}

func (m Metrics) value(name string) (v float64) {
	m.Each(name, func(_ map[string]string, value float64) { v = value })
	return v
}

func unixTime(seconds float64) time.Time {
	if seconds <= 0 {
		return time.Time{}
	}
	return time.Unix(int64(seconds), 0).UTC()
}

// ReadMetrics takes the facts from the same metrics that the alerts use.
func (n *Node) ReadMetrics(m Metrics) {
	m.Each("keelson_build_info", func(l map[string]string, _ float64) { n.Version = l["version"] })
	if n.Version == "" {
		return // another program's
	}
	m.Each("etcd_server_version", func(l map[string]string, _ float64) { n.EtcdVersion = l["server_version"] })
	n.setLeads(m.value("etcd_server_is_leader") > 0)
	n.Nonvoter = n.Role == Learner && m["etcd_server_is_learner"] != nil && m.value("etcd_server_is_learner") == 0
	n.Committed = uint64(m.value("etcd_server_proposals_committed_total"))
	n.Applied = uint64(m.value("etcd_server_proposals_applied_total"))
	n.Size = int64(m.value("etcd_mvcc_db_total_size_in_bytes"))
	n.InUse = int64(m.value("etcd_mvcc_db_total_size_in_use_in_bytes"))
	n.Quota = int64(m.value("etcd_server_quota_backend_bytes"))
	// A file system that reports no size has math.MaxInt64, which overflows on its way back from a float.
	if total := m.value("keelson_disk_total_bytes"); total > 0 && total < math.MaxInt64 {
		n.Disk = &Disk{Total: int64(total), Free: int64(m.value("keelson_disk_free_bytes")), Full: m.value("keelson_disk_full") > 0}
	}
	m.Each("etcd_debugging_server_alarms", func(l map[string]string, _ float64) {
		n.addAlarm(Alarm{Type: l["alarm_type"], Member: l["server_id"]})
	})
	n.Certificates = make(map[string]time.Time)
	m.Each("keelson_certificate_expiration_timestamp_seconds", func(l map[string]string, at float64) {
		if expires := unixTime(at); expires.Year() < 9999 { // RFC 5280's value for "does not expire"
			n.Certificates[l["certificate"]] = expires
		}
	})
	n.Stalled = m.value("keelson_disk_stalled") > 0
	n.LazyDegraded = m.value("keelson_sqlite_lazy_sync_degraded") > 0
	n.Damaged = int(m.value("keelson_damaged_values"))
	m.Each("keelson_background_failing", func(l map[string]string, failing float64) {
		if failing > 0 {
			n.FailingJobs = append(n.FailingJobs, l["task"])
		}
	})
	m.Each("keelson_backup_last_success_timestamp_seconds", func(_ map[string]string, at float64) {
		n.Backup = &Backup{Last: unixTime(at), Unconfirmed: m.value("keelson_backup_unconfirmed") > 0}
		n.Backup.Unusable, n.Backup.Future = m.value("keelson_backup_unusable") > 0, m.value("keelson_backup_future") > 0
		n.Backup.Undeletable, n.Backup.DiskLow = m.value("keelson_backup_undeletable") > 0, m.value("keelson_backup_disk_low") > 0
		if at == 0 && m.value("keelson_backup_failures_total") == 0 {
			n.Backup.First = unixTime(m.value("keelson_backup_next_timestamp_seconds"))
		}
		n.Backup.Oldest = unixTime(m.value("keelson_backup_oldest_timestamp_seconds"))
	})
	const continuous = "keelson_continuous_backup_"
	m.Each(continuous+"active", func(_ map[string]string, active float64) {
		n.Continuous = &Continuous{
			Storage: Storage{Oldest: unixTime(m.value(continuous + "oldest_timestamp_seconds")), Undeletable: m.value(continuous+"undeletable") > 0},
			Active:  active > 0, Conflict: m.value(continuous+"conflict") > 0, Restorable: m.value(continuous+"restorable") > 0,
			LagSeconds: m.value(continuous + "lag_seconds"), Checked: unixTime(m.value(continuous + "last_check_timestamp_seconds")),
			DataLost: m.value(continuous+"data_lost") > 0, Overdue: m.value(continuous+"overdue") > 0,
			Vanished: m.value(continuous+"vanished") > 0, Unopened: active > 0 && m.value(continuous+"timeline") == 0,
		}
	})
	if m.value("keelson_backup_unconfirmed")+m.value(continuous+"data_lost") > 0 {
		n.Keys = new(int(m.value("etcd_debugging_mvcc_keys_total")))
	}
}

// usages returns the quotas of one user, or of all if user is empty.
func (m Metrics) usages(user string) (all []Usage) {
	quotas := make(map[string]int64)
	m.Each("keelson_user_quota_bytes", func(l map[string]string, quota float64) { quotas[l["user"]] = int64(quota) })
	m.Each("keelson_user_used_bytes", func(l map[string]string, used float64) {
		if l["user"] == cmp.Or(user, l["user"]) {
			all = append(all, Usage{User: l["user"], Key: l["key"], Used: int64(used), Quota: quotas[l["user"]]})
		}
	})
	return all
}
