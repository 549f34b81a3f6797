// Package agekey loads age keys, and encrypts and decrypts backups with them.
package agekey

import (
	"bytes"
	"cmp"
	"crypto/fips140"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/smallfile"
)

// Magic begins every file that age has encrypted, and ArmorMagic one from age --armor.
const (
	Magic      = "age-encryption.org/"
	ArmorMagic = armor.Header
)

// Suffix ends the names of encrypted snapshots.
const Suffix = ".age"

// ErrNoKey: the data is encrypted, and no available private key opens it.
var ErrNoKey = errors.New("it is encrypted, and no private key fits")

const identityFlag = "--backup-identity-file"

var errSSH = errors.New("SSH keys are not supported: create a key with age-keygen, and use its public key (age1…)")

const fipsAdvice = "GODEBUG=fips140=only forbids the algorithms of age: use fips140=on"

// maxRecipients is how many keys age accepts when it decrypts. It encrypts to any number.
const maxRecipients = 1024

// Keys are the keys of backups. The zero value encrypts nothing.
type Keys struct {
	recipients []age.Recipient
	identities []age.Identity
	setting    string // the flag or variable that names their file

	// Fingerprint identifies the set of public keys. It is empty if there are none.
	Fingerprint string
}

// Load reads keys. encryptTo lists public keys or files of them, separated by commas. Either
// argument may be empty. Errors never contain a key.
func Load(encryptTo, identityFile string) (k Keys, err error) {
	if encryptTo != "" && fips140.Enforced() { // age would call a post-quantum key malformed
		return k, errors.New("--backup-encrypt-to: " + fipsAdvice)
	}
	var names []string
	for item := range strings.FieldsFuncSeq(encryptTo, func(r rune) bool { return r == ',' }) {
		found, err := parseRecipients(smallfile.TrimSecret(item))
		if err != nil {
			return k, fmt.Errorf("--backup-encrypt-to: %w", err)
		}
		for _, r := range found {
			k.recipients, names = append(k.recipients, r), append(names, fmt.Sprint(r))
		}
	}
	if len(k.recipients) > maxRecipients {
		return k, fmt.Errorf("--backup-encrypt-to: age cannot decrypt files with more than %d public keys", maxRecipients)
	}
	if encryptTo != "" {
		if _, err := age.Encrypt(io.Discard, k.recipients...); err != nil {
			return k, fmt.Errorf("--backup-encrypt-to: %w", err)
		}
		slices.Sort(names)
		k.Fingerprint = fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Join(names, ","))))
	}
	return k.WithIdentities(identityFlag, identityFile)
}

// WithIdentities adds the private keys in a file, which may be "". Errors name setting as its source.
func (k Keys) WithIdentities(setting, identityFile string) (Keys, error) {
	if k.setting = setting; identityFile == "" {
		return k, nil
	}
	if IsPrivate(identityFile) {
		return k, errors.New(setting + " takes the path of a file, not the key itself")
	}
	text, err := smallfile.ReadSecret(identityFile)
	if err != nil {
		return k, fmt.Errorf("%s: %w", setting, err)
	}
	if fips140.Enforced() { // no key can be used, and age would never finish parsing a post-quantum one
		return k, nil
	}
	if k.identities, err = age.ParseIdentities(strings.NewReader(smallfile.TrimSecret(text))); err != nil {
		return k, fmt.Errorf("%s: %s is not a file of private keys as age-keygen writes it", setting, identityFile)
	}
	return k, nil
}

// IsPrivate reports whether text contains a private key, which no message may repeat.
func IsPrivate(text string) bool { return strings.Contains(strings.ToUpper(text), "AGE-SECRET-KEY-") }

func isSSH(text string) bool {
	return strings.Contains("\n"+text, "\nssh-ed25519 ") || strings.Contains("\n"+text, "\nssh-rsa ")
}

// Files returns the items of encryptTo that name files.
func Files(encryptTo string) (paths []string) {
	for item := range strings.SplitSeq(encryptTo, ",") {
		if item = smallfile.TrimSecret(item); item != "" && isFile(item) {
			paths = append(paths, item)
		}
	}
	return paths
}

func isFile(item string) bool {
	isPublic := strings.HasPrefix(item, "age1") && !strings.ContainsAny(item, "./")
	return !isPublic && !IsPrivate(item) && !isSSH(item)
}

func parseRecipients(item string) ([]age.Recipient, error) {
	text := item
	if isFile(item) {
		var err error
		if text, err = smallfile.ReadSecret(item); err != nil {
			return nil, fmt.Errorf("use a public key (age1…) or a file of public keys: %w", err)
		}
	}
	text = smallfile.TrimSecret(text)
	if IsPrivate(text) {
		return nil, errors.New("this is a private key: use its public key (age1…), which age-keygen -y prints")
	}
	if isSSH(text) {
		return nil, errSSH
	}
	return age.ParseRecipients(strings.NewReader(text))
}

// Encrypts reports whether there are public keys.
func (k Keys) Encrypts() bool { return len(k.recipients) > 0 }

// Encrypt copies src to dst, encrypted to all public keys.
func (k Keys) Encrypt(dst io.Writer, src io.Reader) error {
	w, err := age.Encrypt(dst, k.recipients...)
	if err != nil {
		return err
	}
	if _, err := io.Copy(w, src); err != nil {
		return err
	}
	return w.Close()
}

// Decrypt copies src to dst, decrypted. The error is ErrNoKey if no private key fits.
func (k Keys) Decrypt(dst io.Writer, src io.Reader) error {
	if fips140.Enforced() {
		return advice.Tag(errors.New("it is encrypted, and "+fipsAdvice), ErrNoKey) // age's own error would pass for damage
	}
	r, err := age.Decrypt(src, k.identities...)
	if _, noMatch := errors.AsType[*age.NoIdentityMatchError](err); noMatch || len(k.identities) == 0 {
		return advice.Hint(ErrNoKey, ": set %s to a file with the age key that was in use when it was written. "+
			"Only one file counts, but it may hold several keys", cmp.Or(k.setting, identityFlag))
	}
	if err == nil {
		_, err = io.Copy(dst, r)
	}
	return err
}

// DecryptArmored is Decrypt for the output of age --armor.
func (k Keys) DecryptArmored(dst io.Writer, src io.Reader) error {
	return k.Decrypt(dst, armor.NewReader(src))
}

// CanDecrypt reports whether the private keys open what Encrypt writes.
func (k Keys) CanDecrypt() bool {
	var sealed bytes.Buffer
	return k.Encrypt(&sealed, strings.NewReader("")) == nil && k.Decrypt(io.Discard, &sealed) == nil
}
