package kinemode

import (
	"errors"
	"strings"

	"github.com/sirupsen/logrus"
)

// translations has phrases of the server's log, each followed by its form with kine's flags. --data-dir
// and --datastore alone stay, since the log also quotes other commands, which have those flags.
var translations = []string{
	"use https:// with --cert-file, --key-file and --client-cert-auth", "set --server-cert-file, --server-key-file and --trusted-ca-file",
	"--client-cert-auth and --trusted-ca-file", "--trusted-ca-file",
	"--data-dir and --datastore", "--endpoint",
	"remove --datastore=memory", "name a database in --endpoint",
	"--listen-client-urls", "--listen-address",
	"--listen-metrics-urls", "--metrics-bind-address",
	"--cert-file", "--server-cert-file",
	"--key-file", "--server-key-file",
}

var translator = strings.NewReplacer(translations...)

// kineFlags is a logrus.Hook that makes the log name kine's flags.
type kineFlags struct{}

func (kineFlags) Levels() []logrus.Level { return logrus.AllLevels }

func (kineFlags) Fire(entry *logrus.Entry) error {
	entry.Message = translator.Replace(entry.Message)
	if err, ok := entry.Data[logrus.ErrorKey].(error); ok {
		if text := translator.Replace(err.Error()); text != err.Error() {
			entry.Data[logrus.ErrorKey] = errors.New(text)
		}
	}
	return nil
}
