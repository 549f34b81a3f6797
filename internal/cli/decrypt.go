package cli

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"os"
	"sync"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// IdentityFlag names the file with the private keys of encrypted backups.
const IdentityFlag = "backup-identity-file"

const identityVariable = config.EnvPrefix + "BACKUP_IDENTITY_FILE"

// pipedKeys has the keys that came from a pipe, by its name. A pipe can be read only once.
var pipedKeys sync.Map

// Keys returns the private keys that cmd's IdentityFlag names, or else its variable.
func Keys(cmd Caller) (agekey.Keys, error) {
	setting, file := identityVariable, os.Getenv(identityVariable)
	if f := cmd.Flags().Lookup(IdentityFlag); f != nil {
		setting, file = "--"+IdentityFlag, cmp.Or(f.Value.String(), file)
	}
	piped, _ := pipedKeys.Load(file)
	if keys, ok := piped.(agekey.Keys); ok {
		return keys, nil
	}
	keys, err := agekey.Keys{}.WithIdentities(setting, file)
	if err != nil {
		return keys, config.Usagef("%s", err)
	}
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
		pipedKeys.Store(file, keys)
	}
	return keys, nil
}

// decrypted returns file, or closes it and returns a temporary decrypted copy.
func decrypted(cmd Caller, file *os.File) (*os.File, error) {
	armored := hasMagic(file, []byte(agekey.ArmorMagic))
	if !armored && !hasMagic(file, []byte(agekey.Magic)) {
		return file, nil
	}
	defer func() { _ = file.Close() }() // only read from here on
	keys, err := Keys(cmd)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	plain, err := snapshot.Aside{}.File(info.Size())
	if err != nil {
		return nil, err
	}
	decrypt := keys.Decrypt
	if armored {
		decrypt = keys.DecryptArmored
	}
	if err := decrypt(paced.NewWriter(plain), bufio.NewReader(io.NewSectionReader(file, 0, info.Size()))); err != nil {
		return nil, errors.Join(err, plain.Close())
	}
	return plain, nil
}
