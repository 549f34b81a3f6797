package backup_test

import (
	"testing"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestIdentityThatDoesNotFit(t *testing.T) {
	p := newContinuousPage(t)
	other, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	server := clitest.StartProcess(t, p.dir, p.env, "--data-dir=data", "--continuous-backup=log", "--listen-client-urls=unix://"+p.dir+"/k.sock",
		"--backup-encrypt-to="+other.Recipient().String(), "--backup-identity-file=backup.key")
	server.Says("has no private key for --backup-encrypt-to")
}
