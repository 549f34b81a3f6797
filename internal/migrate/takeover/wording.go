package takeover

import "strings"

// Translations has phrases of the server's log and warnings, each followed by its form with kine's flags.
// --data-dir and --datastore alone stay, since the log also quotes other commands, which have those flags.
var Translations = []string{
	"use https:// with --cert-file, --key-file and --trusted-ca-file", "set --server-cert-file, --server-key-file and --trusted-ca-file",
	"--client-cert-auth and --trusted-ca-file", "--trusted-ca-file",
	"--data-dir and --datastore", "--endpoint",
	"remove --datastore=memory", "name a database in --endpoint",
	"--listen-client-urls", "--listen-address",
	"--listen-metrics-urls", "--metrics-bind-address",
	"--cert-file", "--server-cert-file",
	"--key-file", "--server-key-file",
}

var translator = strings.NewReplacer(Translations...)

// InKineFlags returns a message of the server with the names of kine's flags.
func InKineFlags(message string) string { return translator.Replace(message) }
