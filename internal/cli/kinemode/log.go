package kinemode

import (
	"errors"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/migrate/takeover"
)

// kineFlags is a logrus.Hook that makes the log name kine's flags.
type kineFlags struct{}

func (kineFlags) Levels() []logrus.Level { return logrus.AllLevels }

func (kineFlags) Fire(entry *logrus.Entry) error {
	entry.Message = takeover.InKineFlags(entry.Message)
	if err, ok := entry.Data[logrus.ErrorKey].(error); ok {
		if text := takeover.InKineFlags(err.Error()); text != err.Error() {
			entry.Data[logrus.ErrorKey] = errors.New(text)
		}
	}
	return nil
}
