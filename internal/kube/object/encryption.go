package object

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v2"
	"golang.org/x/crypto/nacl/secretbox"
)

// Values that kube-apiserver has encrypted begin with this, the provider with
// its version, and the key's name: k8s:enc:aescbc:v1:key1:
var encryptedPrefix = []byte("k8s:enc:")

func encrypted(value []byte) bool { return bytes.HasPrefix(value, encryptedPrefix) }

// encryptedHeader matches the provider and the key's name. A name may contain colons, so its end
// is certain only with the configuration; k3s and RKE2 end theirs with a time.
var encryptedHeader = regexp.MustCompile(`^k8s:enc:(\w{1,20}):\w+:([^:]*T\d\d:\d\d:\d\d(?:Z|[+-]\d\d:\d\d)|[^:]*):`)

// namePart matches text that may continue a key's name after a colon. About one ciphertext in 700
// also begins like this, so a match is no proof.
var namePart = regexp.MustCompile(`^[\w.+/@=-]{1,64}:`)

// encryptedError names the provider and the key, with each name that the key may have.
func encryptedError(value []byte) error {
	header := value[:min(len(value), 300)]
	parts := encryptedHeader.FindSubmatch(header)
	if parts == nil {
		return ErrEncrypted
	}
	name, rest := string(parts[2]), header[len(parts[0]):]
	names := strconv.Quote(name)
	for part := namePart.Find(rest); part != nil; part = namePart.Find(rest) {
		name, rest = name+":"+string(part[:len(part)-1]), rest[len(part):]
		names += " or " + strconv.Quote(name)
	}
	return fmt.Errorf("%w by %s with the key %s", ErrEncrypted, parts[1], names)
}

// Keys decrypt what kube-apiserver encrypts at rest. A nil one has no keys.
type Keys struct {
	byPrefix map[string][]open // several resources may have a key of the same name
	rules    []rule
	firstFit bool // like kube-apiserver, stop at the first aescbc key that yields valid padding
}

// open decrypts what follows the prefix.
type open func(key string, data []byte) ([]byte, error)

// quotedValue matches a value in an error of the YAML parser. It may be part of a key.
var quotedValue = regexp.MustCompile(" `[^`]*`")

// ReadKeys reads the file that kube-apiserver has as
// --encryption-provider-config. What a KMS has encrypted stays so: only the KMS
// has the key.
func ReadKeys(config []byte) (*Keys, error) {
	type keys struct {
		Keys []struct{ Name, Secret string }
	}
	var file struct {
		Kind      string
		Resources []struct {
			Resources []string
			Providers []struct {
				AESGCM, AESCBC, Secretbox keys
				KMS                       *struct{ Name string }
				Identity                  *struct{}
			}
		}
	}
	if err := yaml.Unmarshal(config, &file); err != nil {
		if mistyped, ok := errors.AsType[*yaml.TypeError](err); ok { // its text describes Go types
			line, _, _ := strings.Cut(mistyped.Errors[0], ":")
			return nil, fmt.Errorf("encryption configuration: %s does not have the structure of an EncryptionConfiguration", line)
		}
		return nil, fmt.Errorf("encryption configuration: %s", quotedValue.ReplaceAllString(err.Error(), ""))
	}
	if file.Kind != "EncryptionConfiguration" && file.Kind != "EncryptionConfig" { // the older name, which Talos writes
		return nil, fmt.Errorf("encryption configuration: kind is %q, not EncryptionConfiguration", file.Kind)
	}
	k := &Keys{byPrefix: make(map[string][]open)}
	for _, resource := range file.Resources {
		r := rule{resources: resource.Resources, byPrefix: make(map[string][]open)}
		for _, p := range resource.Providers {
			r.identity = r.identity || p.Identity != nil
			if p.KMS != nil {
				r.prefixes = append(r.prefixes, "k8s:enc:kms:v1:"+p.KMS.Name+":", "k8s:enc:kms:v2:"+p.KMS.Name+":")
			}
			for _, provider := range []struct {
				name string
				keys
				open func(secret []byte) (open, error)
			}{{"aesgcm", p.AESGCM, openGCM}, {"aescbc", p.AESCBC, openCBC}, {"secretbox", p.Secretbox, openSecretbox}} {
				for _, key := range provider.Keys {
					secret, err := base64.StdEncoding.DecodeString(key.Secret)
					if err != nil {
						return nil, fmt.Errorf("encryption configuration: the secret of %s's key %q is not base64", provider.name, key.Name)
					}
					open, err := provider.open(secret)
					if err != nil {
						return nil, fmt.Errorf("encryption configuration: %s's key %q: %w", provider.name, key.Name, err)
					}
					prefix := string(encryptedPrefix) + provider.name + ":v1:" + key.Name + ":"
					k.byPrefix[prefix] = append(k.byPrefix[prefix], open)
					r.byPrefix[prefix] = append(r.byPrefix[prefix], open)
					r.prefixes = append(r.prefixes, prefix)
				}
			}
		}
		k.rules = append(k.rules, r)
	}
	return k, nil
}

// Decrypt returns a value as it is if it is not encrypted. The whole key of the
// store, as /registry/secrets/shop/web, is part of what is decrypted. Without
// the secret key the error is ErrEncrypted.
func (k *Keys) Decrypt(key string, value []byte) ([]byte, error) {
	if !encrypted(value) {
		return value, nil
	}
	if k == nil {
		return nil, encryptedError(value)
	}
	err := encryptedError(value)
	for prefix, opens := range k.byPrefix {
		data, ok := bytes.CutPrefix(value, []byte(prefix))
		if !ok {
			continue
		}
		misread := false
		for _, open := range opens {
			plain, openErr := open(key, data)
			if openErr == nil && misread {
				return nil, fmt.Errorf("%w: %w: kube-apiserver misreads it with an earlier key of the same name", encryptedError(value), ErrWrongKey)
			}
			if openErr == nil {
				return plain, nil
			}
			misread = misread || k.firstFit && errors.Is(openErr, errNoise)
			if errors.Is(openErr, ErrDamagedCiphertext) && namePart.Match(data) {
				openErr = ErrWrongKey // the length may include the rest of another key's longer name
			}
			err = fmt.Errorf("%w: %w", encryptedError(value), openErr)
		}
	}
	return nil, err
}

// ErrWrongKey accompanies ErrEncrypted if a key has the right name, but does not fit.
var ErrWrongKey = errors.New("the configured key does not decrypt it")

// errNoise is an ErrWrongKey of aescbc whose padding is valid by chance, for about one value in 256.
var errNoise = fmt.Errorf("%w", ErrWrongKey)

// errCiphertextLength is an ErrWrongKey that no other key can fix.
var errCiphertextLength = fmt.Errorf("%w, and no key can: %w", ErrWrongKey, ErrDamagedCiphertext)

// ErrDamagedCiphertext accompanies ErrWrongKey if the provider never writes a value of this length.
var ErrDamagedCiphertext = errors.New("its length shows that it is damaged")

// plausible reports whether decrypted bytes look like a stored object, and not like noise.
func plausible(plain []byte) bool {
	return isProtobuf(plain) || bytes.HasPrefix(plain, compressedMagic) || bytes.HasPrefix(plain, cborMagic) ||
		utf8.Valid(plain) && bytes.Contains(plain, []byte("kind"))
}

func openGCM(secret []byte) (open, error) {
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		return nil, err
	}
	return func(key string, data []byte) ([]byte, error) {
		if len(data) < aead.NonceSize()+aead.Overhead() {
			return nil, errCiphertextLength
		}
		plain, err := aead.Open(nil, data[:aead.NonceSize()], data[aead.NonceSize():], []byte(key))
		if err != nil {
			return nil, ErrWrongKey
		}
		return plain, nil
	}, nil
}

func openCBC(secret []byte) (open, error) {
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	return func(_ string, data []byte) ([]byte, error) {
		if len(data) < 2*aes.BlockSize || len(data)%aes.BlockSize != 0 {
			return nil, errCiphertextLength
		}
		plain := make([]byte, len(data)-aes.BlockSize)
		cipher.NewCBCDecrypter(block, data[:aes.BlockSize]).CryptBlocks(plain, data[aes.BlockSize:])
		padding := int(plain[len(plain)-1])
		padded := padding > 0 && padding <= aes.BlockSize && bytes.HasSuffix(plain, bytes.Repeat(plain[len(plain)-1:], padding))
		if !padded {
			return nil, ErrWrongKey
		}
		if !plausible(plain[:len(plain)-padding]) { // CBC has no authentication
			return nil, errNoise
		}
		return plain[:len(plain)-padding], nil
	}, nil
}

func openSecretbox(secret []byte) (open, error) {
	if len(secret) != 32 {
		return nil, fmt.Errorf("its secret has %d bytes, not 32", len(secret))
	}
	return func(_ string, data []byte) ([]byte, error) {
		const nonceSize = 24
		if len(data) < nonceSize+secretbox.Overhead {
			return nil, errCiphertextLength
		}
		plain, ok := secretbox.Open(nil, data[nonceSize:], (*[nonceSize]byte)(data), (*[32]byte)(secret))
		if !ok {
			return nil, ErrWrongKey
		}
		return plain, nil
	}, nil
}
