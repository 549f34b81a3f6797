package objstore

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// lifecycleInterval is how often the rules of a versioned bucket are read.
const lifecycleInterval = 15 * time.Minute

// hidesObject reports whether a response is to a deletion that has left the object as a noncurrent version.
// Uploads prove nothing: some storage without versioning gives them a version ID.
func hidesObject(method string, h http.Header) bool {
	id := h.Get("X-Amz-Version-Id")
	return method == http.MethodDelete && id != "null" && (id != "" || h.Get("X-Amz-Delete-Marker") == "true")
}

// WatchVersions waits until a deletion shows that the bucket is versioned. From then until ctx ends,
// it reports whether the bucket keeps deleted objects forever. Rules that may not be read count as none.
func WatchVersions(ctx context.Context, s *S3, report func(keeps bool)) {
	select {
	case <-s.hidden:
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		expires := false
		err := s.callFresh(ctx, "read the lifecycle rules", func(c *minio.Client) error {
			rules, err := c.GetBucketLifecycle(ctx, s.bucket)
			expires = err == nil && slices.ContainsFunc(rules.Rules, s.expiresVersions)
			return err
		})
		if answered := err == nil || Status(err) != 0; answered && !IsThrottled(err) {
			report(!expires)
		}
		jobs.Sleep(ctx, lifecycleInterval)
	}
}

// expiresVersions reports whether a rule covers all objects of s. Each has one version, and no tags.
func (s *S3) expiresVersions(r lifecycle.Rule) bool {
	filter, expiry := r.RuleFilter, r.NoncurrentVersionExpiration
	covers := strings.HasPrefix(s.prefix+"/", cmp.Or(filter.Prefix, filter.And.Prefix, r.Prefix)) && filter.Tag.IsEmpty() && len(filter.And.Tags) == 0
	return r.Status == "Enabled" && covers && expiry.NoncurrentDays > 0 && expiry.NewerNoncurrentVersions == 0
}
