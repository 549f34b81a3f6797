//go:build !linux

package serve

import (
	"errors"
	"time"
)

func timerSlack() time.Duration { return 0 }

func setTimerSlack(time.Duration) error { return errors.ErrUnsupported }
