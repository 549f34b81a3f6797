package objstore

import (
	"crypto/fips140"
	"crypto/md5" //nolint:gosec // S3's checksum against accidental damage
	"hash"

	md5simd "github.com/minio/md5-simd"
)

// contentMD5 computes Content-MD5 even with GODEBUG=fips140=only, which stays in force for TLS.
type contentMD5 struct{ hash.Hash }

func newContentMD5() md5simd.Hasher { return contentMD5{md5.New()} } //nolint:gosec // as above

func (h contentMD5) Write(p []byte) (n int, err error) {
	fips140.WithoutEnforcement(func() { n, err = h.Hash.Write(p) })
	return n, err
}

func (h contentMD5) Sum(b []byte) (sum []byte) {
	fips140.WithoutEnforcement(func() { sum = h.Hash.Sum(b) })
	return sum
}

func (contentMD5) Close() {}
