package objstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strings"
	"syscall"

	"github.com/minio/minio-go/v7"

	"github.com/keelson-io/keelson/internal/base/advice"
)

var (
	// ErrUsage: a setting cannot be understood; the message says why.
	ErrUsage = errors.New("backup")

	// ErrMismatch: the data read back differs from the data written.
	ErrMismatch = errors.New("the data read back differs from the data written")

	// ErrNotRemoved: the place takes backups, and removes none.
	ErrNotRemoved = errors.New("backups can be written, but not removed")

	// ErrNotReplaced is an ErrNotRemoved after which it is unknown whether the place takes backups.
	ErrNotReplaced = fmt.Errorf("%w", ErrNotRemoved)

	// ErrUnconditional is the verdict of CheckConditional.
	ErrUnconditional = errors.New("the storage ignores conditional writes (If-None-Match)")

	// ErrNotAtomic is the verdict of CheckAtomic.
	ErrNotAtomic = errors.New("the storage lets two simultaneous conditional writes succeed, as MinIO does with several server pools")

	// ErrPrefix: the URL for Fetch names no object, but there are objects below it.
	ErrPrefix = errors.New("is a prefix, not a snapshot")

	// ErrAbandoned: Await has stopped waiting, and the call may still run.
	ErrAbandoned = errors.New("the call was abandoned")

	errNotS3 = errors.New("the response is not from S3: check the endpoint and any proxy in front of it")

	errBrokenOff = errors.New("the download was interrupted")
)

// download marks the errors of a response's body, which would look like those of a truncated file.
type download struct{ io.ReadCloser }

func (d download) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: %w", errBrokenOff, err)
	}
	return n, err
}

// response returns the server's answer in err. It is zero if there is none.
func response(err error) minio.ErrorResponse {
	r, _ := errors.AsType[minio.ErrorResponse](err)
	return r
}

// Status returns the HTTP status with which a server has refused a call, or 0.
func Status(err error) int { return response(err).StatusCode }

func isDenied(err error) bool { return response(err).Code == "AccessDenied" }

// IsDenied reports whether err says that a file system or a bucket does not permit the call.
func IsDenied(err error) bool { return isDenied(err) || errors.Is(err, fs.ErrPermission) }

// IsUnreachable reports whether err says that a call has not reached a working bucket, as before a machine has
// its uplink, is past a captive portal, or has set its clock.
func IsUnreachable(err error) bool {
	_, failed := errors.AsType[*url.Error](err)
	return failed || IsThrottled(err) || Status(err) >= http.StatusInternalServerError ||
		errors.Is(err, errNoListing) || errors.Is(err, errBrokenOff) || response(err).Code == "RequestTimeTooSkewed"
}

// IsFull reports whether err says that a file system or a bucket has no space, or is at its quota.
func IsFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) ||
		Status(err) == http.StatusInsufficientStorage || strings.HasSuffix(response(err).Code, "QuotaExceeded")
}

// explain adds to an error what was tried and where, and what to do about it.
func (s *S3) explain(what string, err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%s: %s: %w", s, what, err)
	if r := response(err); r.Region != "" && s.region != "" && r.Region != s.region && r.StatusCode <= http.StatusBadRequest {
		return advice.Hint(err, ": the bucket is in the region %s, not %s: correct AWS_REGION, the region setting or the endpoint", r.Region, s.region)
	}
	switch response(err).Code {
	case "NoSuchBucket":
		return advice.Hint(err, ": check the bucket's name and the endpoint; for a new backup, create the bucket first")
	case "NoSuchKey":
		if strings.HasPrefix(what, "list") {
			return advice.Hint(err, ": the server took the bucket's name for that of an object: remove the bucket's name from the endpoint")
		}
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "AccessDenied", "InvalidTokenId", "ExpiredToken":
		return advice.Hint(err, ": check the credentials and their permissions")
	case "InvalidObjectState":
		return advice.Hint(err, ": the object is archived: retrieve it with the storage's tools, and exclude the backups from archiving")
	case "RequestTimeTooSkewed":
		return advice.Hint(err, ": correct the clock of this machine or of the server")
	}
	return err
}
