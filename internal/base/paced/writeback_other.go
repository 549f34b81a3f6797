//go:build !linux

package paced

import (
	"errors"
	"os"
)

func writeBack(*os.File) error { return errors.ErrUnsupported }
