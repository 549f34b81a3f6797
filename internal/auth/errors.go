package auth

import "errors"

// These errors are etcd's too. Clients get etcd's texts: see package server.
var (
	ErrNotEnabled           = errors.New("auth: authentication is not enabled")
	ErrNoRootUser           = errors.New("auth: root user does not exist")
	ErrNoRootRole           = errors.New("auth: root user does not have root role")
	ErrUserEmpty            = errors.New("auth: user name is empty")
	ErrUserExists           = errors.New("auth: user already exists")
	ErrUserNotFound         = errors.New("auth: user not found")
	ErrRoleEmpty            = errors.New("auth: role name is empty")
	ErrRoleExists           = errors.New("auth: role already exists")
	ErrRoleNotFound         = errors.New("auth: role not found")
	ErrRoleNotGranted       = errors.New("auth: role is not granted to the user")
	ErrPermissionNotGiven   = errors.New("auth: permission not given")
	ErrPermissionNotGranted = errors.New("auth: permission is not granted to the role")
	ErrPermissionDenied     = errors.New("auth: permission denied")
	ErrFailed               = errors.New("auth: authentication failed, invalid user ID or password")
	ErrInvalidToken         = errors.New("auth: invalid auth token")

	// ErrInvalidManagement: the change would lock everybody out, or names no range.
	ErrInvalidManagement = errors.New("auth: invalid auth management")

	// ErrOldRevision: users or roles have changed since the caller was identified.
	ErrOldRevision = errors.New("auth: revision in header is old")
)

// Clients get these texts unchanged, as from etcd.
var (
	ErrNoPassword = errors.New("auth: authentication failed, password was given for no password user")
	ErrVerifyOnly = errors.New("auth: token signing attempted with verify-only key")
)

// ErrNameTooLong is keelson's own: etcd does not check the length, and then fails to
// store the name.
var ErrNameTooLong = errors.New("keelson: names of users and roles have at most 32768 bytes")

// ErrTooManyAttempts is keelson's own.
var ErrTooManyAttempts = errors.New("keelson: too many failed logins of this user from this address: try again in a few seconds")
