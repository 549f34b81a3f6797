// Package advice keeps the three parts of an error apart: its cause, a code for programs,
// and a hint for the operator.
//
// A low layer states the cause and sets the code. The layer that knows the deployment, with its
// flags, commands and manual pages, tests the code with errors.Is and adds the hint.
package advice

import (
	"errors"
	"fmt"
	"strings"
)

// Code names a kind of error. Unlike a message, it never changes, so it may be sent to other servers.
type Code string

func (c Code) Error() string { return string(c) }

// Errorf returns an error with this code. The code is not part of the message.
func (c Code) Errorf(format string, args ...any) error { return Tag(fmt.Errorf(format, args...), c) }

// CodeOf returns the outermost code of err, or "".
func CodeOf(err error) Code {
	code, _ := errors.AsType[Code](err)
	return code
}

type annotated struct {
	cause error
	code  error // may be nil
	hint  string
}

func (e *annotated) Error() string        { return e.cause.Error() + e.hint }
func (e *annotated) Unwrap() error        { return e.cause }
func (e *annotated) Is(target error) bool { return errors.Is(e.code, target) }
func (e *annotated) As(target any) bool   { return errors.As(e.code, target) }

// Tag makes err match code, which is a Code or a sentinel, without changing its message.
// It returns nil if err is nil.
func Tag(err, code error) error {
	if err == nil {
		return nil
	}
	return &annotated{cause: err, code: code}
}

// Hint appends advice to the message of err. The format begins with its separator, such as ": ".
// It returns nil if err is nil.
func Hint(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &annotated{cause: err, code: errHinted, hint: fmt.Sprintf(format, args...)}
}

var errHinted = errors.New("has a hint")

// HasHint reports whether err already tells the operator what to do.
func HasHint(err error) bool { return errors.Is(err, errHinted) }

// Cause returns the message of err without its hints.
func Cause(err error) string { return withoutHints(err.Error(), err) }

func withoutHints(text string, err error) string {
	switch e := err.(type) { //nolint:errorlint // visits each level
	case *annotated:
		return withoutHints(strings.Replace(text, e.Error(), e.cause.Error(), 1), e.cause)
	case interface{ Unwrap() error }:
		return withoutHints(text, e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range e.Unwrap() {
			text = withoutHints(text, inner)
		}
	}
	return text
}

// Detail returns the message of an error of the form "sentinel: detail" without the sentinel.
func Detail(err, sentinel error) string {
	return strings.TrimPrefix(err.Error(), sentinel.Error()+": ")
}
