package cmd

import (
	"testing"

	"filippo.io/age"
)

func TestIdentityThatDoesNotFit(t *testing.T) {
	p := newContinuousPage(t)
	other, err := age.GenerateX25519Identity()
	must(t, err)
	server := startProcess(t, p.dir, p.env, "--data-dir=data", "--continuous-backup=log", "--listen-client-urls=unix://"+p.dir+"/k.sock",
		"--backup-encrypt-to="+other.Recipient().String(), "--backup-identity-file=backup.key")
	server.says("has no private key for --backup-encrypt-to")
}
