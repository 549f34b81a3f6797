package kubemeta

import "testing"

func FuzzHeartbeat(f *testing.F) {
	const event, lease = "k8s\x00\n\x0b\n\x02v1\x12\x05Event", `{"kind":"Lease","apiVersion":"coordination.k8s.io/v1","metadata":{}}`
	for _, c := range []struct {
		key, value   string
		leased, want bool
	}{
		{"/registry/events/a/b", "", false, true},
		{"/registry/peerserverleases/a", "", false, true},
		{"/registry/events", "", false, false},
		{"/registry/configmaps/events/a", event, false, false},
		{"/registry/example.com/events/a/b", `{"kind":"Event","apiVersion":"example.com/v1","metadata":{}}`, false, false},
		{"/shop/events/a/b", event, false, true},
		{"/events/masterleases/b", event, false, true},
		{"/registry/shop/leases/a/b", lease, false, true},
		{"/shop/events/a/b", lease, false, false},
		{"/app/events/2026/1", "an order", true, false},
		{"/shop/masterleases/10.0.0.1", "k8s\x00", true, true},
		{"/shop/secrets/masterleases/a", "k8s\x00", false, false},
	} {
		if IsHeartbeat([]byte(c.key), []byte(c.value), c.leased) != c.want {
			f.Errorf("%+v", c)
		}
		f.Add([]byte(c.key), []byte(c.value))
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if IsHeartbeat(key, value, true) && !MayBeHeartbeat(key) {
			t.Errorf("MayBeHeartbeat rules out %q", key)
		}
	})
}
