package query

import (
	"encoding/base64"
	"errors"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// ErrHiddenSecret replaces a decoding error, which may quote the value, and keeps printers from
// showing the value as plain text.
var ErrHiddenSecret = errors.New("a Secret that cannot be decoded; --show-secrets shows more")

// Masks reports whether a value must be masked. The key counts as well as the kind, because a
// damaged Secret may have any kind, or none.
func (o *Store) Masks(key string, decoded object.Object) bool {
	return !o.ShowSecrets && (decoded.IsSecret() || o.isSecretKey(key, decoded))
}

// masksChange is masks for a comparison, which also masks all items of a List that has a Secret.
func (o *Store) masksChange(key string, decoded object.Object) bool {
	return o.Masks(key, decoded) || !o.ShowSecrets && listsSecret(decoded)
}

func listsSecret(list object.Object) bool {
	return strings.HasSuffix(list.Kind(), "List") && slices.ContainsFunc(nested.List(list.Fields, "items"), func(item any) bool {
		o := object.Object{Fields: nested.Map(item)}
		return o.IsSecret() || listsSecret(o)
	})
}

func (o *Store) isSecretKey(key string, decoded object.Object) bool {
	before, rest, found := strings.Cut(key, "/secrets/")
	if !found {
		return false
	}
	if before += "/"; before == o.Prefix || before == o.Prefix+"core/" { // kcp names the core group
		return true
	}
	if r, _, _, ok := object.ParseKey(strings.TrimPrefix(key, o.Prefix)); ok && r.Name != "" {
		return false // another resource, or a namespace with this name
	}
	// Another cluster's key, unless the object says that it is something else.
	return decoded.Fields == nil && strings.Count(rest, "/") == 1
}

// maskDifference masks both sides if either is a Secret, but still shows which values differ.
func (o *Store) maskDifference(a, b *Entry) {
	secret := func(e *Entry) bool { return e != nil && o.masksChange(e.Key, e.Object) }
	if !secret(a) && !secret(b) {
		return
	}
	var marks []func()
	if a != nil && b != nil {
		marks = markChanges(a.Object.Fields, b.Object.Fields)
	}
	for _, e := range []*Entry{a, b} {
		if e != nil {
			e.Object.Mask()
		}
	}
	for _, mark := range marks {
		mark()
	}
}

// markChanges returns a function for each field that differs, which marks the field in after if
// it has been masked by then.
func markChanges(before, after map[string]any) (marks []func()) {
	for name, value := range after {
		old, had := before[name]
		if !had || reflect.DeepEqual(old, value) {
			continue
		}
		marks = append(marks, func() {
			if after[name] == Masked {
				after[name] = Masked + " (another value)"
			}
		})
		oldFields, _ := old.(map[string]any)
		fields, _ := value.(map[string]any)
		marks = append(marks, markChanges(oldFields, fields)...)
	}
	return marks
}

// Masked is printed in place of a secret value.
const Masked = "***"

// maskedValue hides a value, but still shows whether there is one.
func maskedValue(value any) any {
	if value == nil {
		return nil
	}
	return Masked
}

// MaskQuoted masks a Secret's values in a message of the API server, where an admission policy may have quoted them.
func MaskQuoted(message string, data map[string]any) string {
	var forms []string
	for _, value := range data {
		encoded := nested.String(value)
		plain, _ := base64.StdEncoding.DecodeString(encoded) // what the API server cannot decode has no plain form
		quoted := strconv.Quote(string(plain))
		forms = append(forms, encoded, strings.TrimSpace(string(plain)), quoted[1:len(quoted)-1])
	}
	slices.SortFunc(forms, func(a, b string) int { return len(b) - len(a) }) // one value may contain another
	for _, form := range forms {
		if len(form) >= 4 { // a shorter one would match by chance
			message = strings.ReplaceAll(message, form, Masked)
		}
	}
	return message
}

// DecryptAdvice returns a clause to append to a message if a key may fix err.
func DecryptAdvice(err error) string {
	if !errors.Is(err, object.ErrEncrypted) || errors.Is(err, object.ErrDamagedCiphertext) {
		return ""
	}
	return "; keelson cannot decrypt objects that a KMS encrypted; for other encrypted ones, use --encryption-provider-config with their keys"
}
