package objstore

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"syscall"

	"github.com/minio/minio-go/v7"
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
)

var errNotS3 = errors.New("the response is not from S3: check the endpoint and any proxy in front of it")

func isDenied(err error) bool {
	var response minio.ErrorResponse
	return errors.As(err, &response) && response.Code == "AccessDenied"
}

// IsDenied reports whether err says that a file system or a bucket does not permit the call.
func IsDenied(err error) bool { return isDenied(err) || errors.Is(err, fs.ErrPermission) }

// IsFull reports whether err says that a file system or a bucket has no space, or is at its quota.
func IsFull(err error) bool {
	var response minio.ErrorResponse
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) ||
		errors.As(err, &response) && (response.StatusCode == http.StatusInsufficientStorage || strings.HasSuffix(response.Code, "QuotaExceeded"))
}

// explain adds to an error what was tried and where, and what to do about it.
func (s *S3) explain(what string, err error) error {
	if err == nil {
		return nil
	}
	advice := ""
	var response minio.ErrorResponse
	if errors.As(err, &response) {
		switch response.Code {
		case "NoSuchBucket":
			advice = ": check the bucket's name and the endpoint; for a new backup, create the bucket first"
		case "NoSuchKey":
			if strings.HasPrefix(what, "list") {
				advice = ": the server took the bucket's name for that of an object: remove the bucket's name from the endpoint"
			}
		case "InvalidAccessKeyId", "SignatureDoesNotMatch", "AccessDenied", "InvalidTokenId", "ExpiredToken":
			advice = ": check the credentials and their permissions"
		case "InvalidObjectState":
			advice = ": the object is archived: retrieve it with the storage's tools, and exclude the backups from archiving"
		case "RequestTimeTooSkewed":
			advice = ": correct the clock of this machine or of the server"
		}
	}
	return fmt.Errorf("%s: %s: %w%s", s, what, err, advice)
}
