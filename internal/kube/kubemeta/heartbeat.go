package kubemeta

import "bytes"

// IsHeartbeat reports whether a version belongs to a Lease, an Event or an API server's lease, which a
// cluster writes all day. Below /registry, the key decides. Below another --etcd-prefix, the key could be
// another application's, so the value must confirm it.
func IsHeartbeat(key, value []byte, leased bool) bool {
	resource, certain := heartbeatResource(key)
	switch {
	case certain:
		return true
	case resource == "events":
		return hasType(value, "v1", "Event")
	case resource == "leases":
		return hasType(value, "coordination.k8s.io/v1", "Lease")
	}
	return resource != "" && leased && bytes.HasPrefix(value, []byte("k8s\x00"))
}

// MayBeHeartbeat reports whether IsHeartbeat holds for some value of a key.
func MayBeHeartbeat(key []byte) bool {
	resource, _ := heartbeatResource(key)
	return resource != ""
}

// heartbeats lists the resources, with the number of slashes that follow them in a key.
var heartbeats = []struct {
	resource string
	slashes  int
}{{"events", 2}, {"leases", 2}, {"masterleases", 1}, {"peerserverleases", 1}}

func heartbeatResource(key []byte) (resource string, certain bool) {
	rest, usual := bytes.CutPrefix(key, []byte("/registry/"))
	first, _, nested := bytes.Cut(rest, []byte("/"))
	for _, h := range heartbeats {
		if usual && nested && string(first) == h.resource {
			return h.resource, true
		}
		dir := key
		for range h.slashes {
			dir = dir[:max(bytes.LastIndexByte(dir, '/'), 0)]
		}
		if resource == "" && string(dir[bytes.LastIndexByte(dir, '/')+1:]) == h.resource {
			resource = h.resource
		}
	}
	return resource, false
}

func hasType(value []byte, apiVersion, kind string) bool {
	if envelope, ok := bytes.CutPrefix(value, []byte("k8s\x00")); ok {
		meta := field(envelope, 1)
		return string(field(meta, 1)) == apiVersion && string(field(meta, 2)) == kind
	}
	var versionMatches, kindMatches, hasMetadata bool
	for name, member := range members(value) {
		switch string(name) {
		case "apiVersion":
			versionMatches = string(member) == `"`+apiVersion+`"`
		case "kind":
			kindMatches = string(member) == `"`+kind+`"`
		case "metadata":
			hasMetadata = true
		}
	}
	return versionMatches && kindMatches && hasMetadata
}
