package jointoken

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/keelson-io/keelson/internal/testaid"
)

const (
	one = "MZXW6YTBOI3DKNRXHA4TAMJSGM2DKNRXQ7VJ2LP5CWUE4RNHZAYF"
	two = "9f86d081884c7d659a2feaa0c55ad015"
)

func TestParse(t *testing.T) {
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(one + "\r\n")
	if err != nil {
		t.Fatal(err)
	}
	for content, want := range map[string][]string{
		one:                                  {one},
		"\ufeff" + one + "\r\n":              {one},
		utf16:                                {one},
		"\n\n  " + one + " \t\n\n":           {one},
		"# old\r" + one + "\r" + two:         {one, two},
		one + "\r\n\ufeff" + two + "\r\n\n ": {one, two},
	} {
		if got, err := Parse([]byte(content)); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v", content, got, err)
		}
	}
	for content, want := range map[string]string{
		"":                                           "has no token",
		" \r\n# nothing\n":                           "has no token",
		"hunter2":                                    "line 1 is too weak: it has 7 characters",
		one + "\n\n" + one[:20]:                      "line 3 is too weak",
		strings.Repeat("z", 64):                      "a pattern",
		strings.Repeat("changeme-", 5):               "a pattern",
		strings.Repeat("1234567890", 4):              "a pattern",
		"abcdefghijklmnopqrstuvwxyz0123456789":       "a pattern",
		"correct horse battery staple and more":      "line 1 is not a token",
		`"` + one + `"`:                              "line 1 is not a token",
		"-----BEGIN CERTIFICATE-----\n" + one:        "line 1 is not a token",
		strings.Join(strings.Split(one, ""), "\x00"): "line 1 is not a token",
		"${KEELSON_CLUSTER_TOKEN_FROM_THE_VAULT}":    "a placeholder",
		"$KEELSON_CLUSTER_TOKEN_FROM_THE_VAULT":      "a placeholder",
		"$(KEELSON_CLUSTER_TOKEN_FROM_THE_VAULT)":    "a placeholder",
		"{{.Values.keelson.cluster.joinToken}}":      "a placeholder",
		"<paste-the-output-of-keelson-token-here>":   "a placeholder",
		strings.Repeat(one+"\n", maxTokens+1):        "remove the old ones",
	} {
		_, err := Parse([]byte(content))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", content, err, want)
		} else if strings.Contains(err.Error(), one[:8]) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("the error quotes the file: %v", err)
		}
	}
}

// TestRandomTokensAreAccepted: also those of openssl rand and of Helm's randAlphaNum.
func TestRandomTokensAreAccepted(t *testing.T) {
	rnd, raw := testaid.NewRandom(t), make([]byte, 32)
	for range 1000 {
		for i := range raw {
			raw[i] = byte(rnd.Uint32())
		}
		for _, token := range []string{New(), hex.EncodeToString(raw), base64.StdEncoding.EncodeToString(raw[:24])} {
			if _, err := Parse([]byte(token)); err != nil {
				t.Fatalf("%s: %v", token, err)
			}
		}
	}
}

// TestDerivation: another CA key would split every cluster during an upgrade. OpenSSL has computed
// this one.
func TestDerivation(t *testing.T) {
	_, authorities, err := Certificates([]string{one})
	if err != nil {
		t.Fatal(err)
	}
	ca := authorities[0]
	if got := hex.EncodeToString(ca.PublicKey.(ed25519.PublicKey)); got != "d89b165b9eab73d620b2305f48f5943f7663209a10192017c083cb6efcc322d0" || ca.Subject.String() != "CN=keelson token CA" {
		t.Errorf("the CA is %s with the key %s", ca.Subject, got)
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{one, "\xff\xfeA\x00", "\ufeff" + one + "\r\n#\n" + two} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		tokens, err := Parse(content)
		if err != nil {
			return
		}
		if again, err := Parse([]byte(strings.Join(tokens, "\n"))); err != nil || !slices.Equal(again, tokens) {
			t.Errorf("%q becomes %q: %v", tokens, again, err)
		}
	})
}
