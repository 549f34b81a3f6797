package audit_test

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding/unicode"

	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/testaid"
)

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

// options reads words such as at=2s.
func options(words []string) (get func(name, otherwise string) string, after func(name, otherwise string) time.Duration) {
	get = func(name, otherwise string) string {
		for _, word := range words {
			if value, ok := strings.CutPrefix(word, name+"="); ok {
				return value
			}
		}
		return otherwise
	}
	return get, func(name, otherwise string) time.Duration {
		d, _ := time.ParseDuration(get(name, otherwise))
		return d
	}
}

// line turns "USER VERB OPTION…" into an event as kube-apiserver writes it.
func line(text string) string {
	words := strings.Fields(text)
	get, after := options(words)
	received := noon.Add(after("at", "100ms"))
	return fmt.Sprintf(`{"kind":"Event","apiVersion":"audit.k8s.io/v1","level":"Metadata","auditID":"%x","stage":%q,"requestURI":"/api?%s","verb":%q,`+
		`"user":{"username":%q},"impersonatedUser":{"username":%q},"userAgent":"kubectl/v1.34.3 (linux/amd64)",`+
		`"objectRef":{"resource":%q,"namespace":%q,"name":%q,"apiGroup":%q,"subresource":%q},"responseStatus":{"code":%s},`+
		`"requestReceivedTimestamp":%q,"stageTimestamp":%q,"annotations":{"authorization.k8s.io/reason":"%400s"}}`+"\n",
		text, get("stage", "ResponseComplete"), get("query", ""), words[1], words[0], get("as", ""),
		get("resource", "pods"), get("namespace", "shop"), get("name", "a"), get("group", ""), get("sub", ""), get("code", "200"),
		received.Format(time.RFC3339Nano), received.Add(after("takes", "10ms")).Format(time.RFC3339Nano), "")
}

// write parses "EFFECT OPTION…".
func write(text string) audit.Write {
	words := strings.Fields(text)
	get, after := options(words)
	effects := map[string]audit.Effect{"status": audit.StatusUpdated, "created": audit.Created, "deleted": audit.Deleted, "finalized": audit.Finalized}
	return audit.Write{
		Object: audit.Object{Resource: get("resource", "pods"), Namespace: get("namespace", "shop"), Name: get("name", "a")},
		Effect: effects[words[0]], Managers: strings.Fields(get("by", "")), Exact: get("by", "") != "", Second: noon.Add(after("at", "0s")),
	}
}

func lines(requests string) (text string) {
	for request := range strings.SplitSeq(requests, ";") {
		text += line(request)
	}
	return text
}

func packed(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return b.String()
}

func zstandard(text string) string {
	w, _ := zstd.NewWriter(nil, zstd.WithZeroFrames(true))
	return string(w.EncodeAll([]byte(text), nil))
}

// answer returns the warnings and the users, or the error.
func answer(t testing.TB, files map[string]string, pattern, writes string) (text string) {
	dir := t.TempDir()
	for name, content := range files {
		testaid.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	log, err := audit.Open([]string{filepath.Join(dir, pattern)}, func(warning string) {
		for name := range files {
			if note := name + " is named; "; strings.Contains(warning, filepath.Join(dir, name)+" ") && !strings.Contains(text, note) {
				text += note
			}
		}
	})
	if err != nil {
		return strings.TrimPrefix(err.Error(), dir)
	}
	var all []audit.Write
	for w := range strings.SplitSeq(writes, ";") {
		all = append(all, write(w))
	}
	users, err := log.Users(t.Context(), all)
	testaid.Must(t, err)
	for _, u := range users {
		text += cmp.Or(u.String(), "?") + "; "
	}
	return strings.TrimSuffix(text, "; ")
}

func TestMatch(t *testing.T) {
	const definition = "group=apiextensions.k8s.io resource=customresourcedefinitions namespace= name=pods."
	for _, tt := range [][4]string{ // name, requests, writes, users
		{"verbs", "al create; bo update; cy delete", "created; edited; deleted", "al; bo; cy"},
		{"a service account", "al patch as=system:serviceaccount:ci:bot", "edited", "al as ci/bot"},
		{"other objects", "bo patch name=b; bo patch namespace=b; bo patch group=b; bo patch resource=b; al patch", "edited", "al"},
		{"no write", "bo get; bo patch code=403; bo patch code=409; bo patch query=dryRun=All; bo patch stage=RequestReceived; al patch", "edited", "al"},
		{"only a dry run", "bo patch query=dryRun=All", "edited", "?"},
		{"not stored", "bo create sub=exec; bo delete sub=proxy", "created; deleted", "?; ?"},
		{"two users", "al patch; bo patch", "edited; edited", "?; ?"},
		{"two programs", "al patch; bo patch query=fieldManager=helm", "edited by=helm; edited by=kubectl", "bo; al"},
		{"two seconds", "al patch; bo patch at=1100ms", "edited by=kubectl; edited by=kubectl at=1s", "al; bo"},
		{"keelson's clock is ahead", "al delete", "deleted at=1s", "al"},
		{"or behind", "al delete", "deleted at=-1s", "al"},
		{"too far", "al delete", "deleted at=2s; deleted at=-2s", "?; ?"},
		{"a slow webhook", "al patch takes=30s", "edited at=29s", "al"},
		{"a timeout", "al patch code=504", "edited", "?"},
		{"a timeout may have written", "bo patch code=504; al patch; al create", "edited; created", "?; ?"},
		{"no status", "al patch code=0", "edited", "?"},
		{"other verbs", "bo delete code=504; al create", "created", "al"},
		{"no creation finalizes", "al create", "finalized", "?"},
		{"a retry", "al patch code=504; al patch", "edited", "al"},
		{"one request for two writes", "al patch", "edited; edited", "?; ?"},
		{"two for two", "al patch; al patch at=200ms", "edited; edited", "al; al"},
		{"a copy is no second request", "al patch;al patch", "edited; edited", "?; ?"},
		{"a request that is used up", "al patch", "edited by=kubectl; edited", "al; ?"},
		{"the other one remains", "al patch query=fieldManager=ci; bo patch", "edited by=ci; edited", "al; bo"},
		{"scaling to zero", "al patch sub=scale; bo update sub=status", "edited; status", "al; bo"},
		{"annotations with the status", "bo update sub=status", "edited by=kubectl", "bo"},
		{"server-side apply", "al patch code=201; bo patch", "created; edited", "al; bo"},
		{"a generated name", "al create name=", "created", "al"},
		{"one of two generated names", "al create name=", "created; created name=b", "?; ?"},
		{"a collection", "al deletecollection name=", "deleted; deleted name=b; finalized name=b", "al; al; al"},
		{"a finalizer", "al delete; bo patch; cy patch sub=status", "deleted; finalized", "al; bo"},
		{"an eviction and a binding", "al create sub=eviction code=201; bo create sub=binding code=201", "deleted; edited", "al; bo"},
		{"with its definition", "al delete " + definition, "deleted; deleted name=b; edited", "al; al; ?"},
		{"and a dry run in the body", "bo delete; al delete " + definition, "deleted", "?"},
		{"a namespace", "al delete resource=namespaces namespace=a", "deleted resource=namespaces namespace=", "al"},
	} {
		if got := answer(t, map[string]string{"log": lines(tt[1])}, "log", tt[2]); got != tt[3] {
			t.Errorf("%s: %s, want %s", tt[0], got, tt[3])
		}
	}
}

func TestIsHuman(t *testing.T) {
	for user, want := range map[audit.User]bool{
		{}: false, {Name: "alice"}: true, {Name: "system:admin"}: true, {Name: "system:node:a"}: false, {Name: "system:serviceaccount:a:proxy", As: "bob"}: true,
	} {
		if user.IsHuman() != want {
			t.Errorf("%v: want %t", user, want)
		}
	}
}

func TestFiles(t *testing.T) {
	type files = map[string]string
	al, bo := line("al delete"), line("bo delete")
	block := func(at string) string { return strings.Repeat(line("cy get at="+at), 5000) }
	early, late := block("-1h"), block("1h")
	large := func(text string) string { return strings.Repeat(text, 4) } // so that the file is sampled
	list := `{"kind":"EventList","items":[` + strings.TrimSpace(line("cy get at=-1h")) + "," + strings.TrimSpace(al) + "]}"
	cut, hole := packed(al+block("1s")), strings.Repeat("\x00", 9<<20)
	bzipped, err := os.ReadFile("testdata/al-delete.bz2") // Go cannot write that format
	testaid.Must(t, err)
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(al)
	testaid.Must(t, err)
	for _, tt := range []struct {
		name          string
		files         files
		pattern, want string
	}{
		{"rotated", files{"a.log": "", "a-2026-01-02T12-30-00.000.log.gz": packed(al), "a-other.log": bo}, "a.log", "al"},
		{"just rotated", files{"a.log": ""}, "a.log", "?"},
		{"by logrotate", files{"a.log": "", "a.log-20260103": al}, "a.log", "al"},
		{"a directory", files{"one": al, "copy.gz": packed(al), "policy.yaml": "kind: Policy"}, "", "policy.yaml is named; al"},
		{"a pattern", files{"cp1": al, "other": bo}, "cp*", "al"},
		{"a byte order mark and CRLF", files{"a": "\ufeff" + strings.ReplaceAll(al, "\n", "\r\n")}, "a", "al"},
		{"spaces, and no last newline", files{"a": strings.TrimSpace(strings.ReplaceAll(al, `":`, `": `))}, "a", "al"},
		{"a container's log, with torn lines", files{"a": bo[50:] + "2026-01-02T12:00:00Z stdout F " + al + bo[:200]}, "a", "al"},
		{"a very long line", files{"a": line("cy get") + strings.Repeat("x", 9<<20) + "\n" + al}, "a", "al"},
		{"across two blocks", files{"a": early[:4<<20-100] + "\n" + al + large(late)}, "a", "al"},
		{"joined logs", files{"a": late + al + early}, "a", "al"},
		{"joined logs of the same hours", files{"a": early[:3<<20] + "\n" + al + early + late}, "a", "al"},
		{"large ones", files{"a": large(block("-2h")) + block("-5m")[:1<<20] + "\n" + al + large(early)}, "a", "al"},
		{"compressed ones", files{"a.gz": packed(late + al)}, "a.gz", "al"},
		{"the newest first", files{"a": large(late) + al + early}, "a", "al"},
		{"a webhook's lists", files{"a": `{"kind":"EventList","items":[]}` + list + "\n"}, "a", "al"},
		{"a compressed list", files{"a": packed(list)}, "a", "al"},
		{"an indented list", files{"a": strings.NewReplacer(",", ",\n  ", "{", "{\n  ").Replace(list)}, "a", "al"},
		{"journalctl, Docker or logcli as JSON", files{"a": fmt.Sprintf(`{"PRIORITY":"6","MESSAGE":%q}`, al)}, "a", "al"},
		{"logcli", files{"a": `2026-01-02T12:00:00Z {job="audit"} ` + al}, "a", "al"},
		{"Fluent Bit", files{"a": `audit: [1767355200.1, {"log":` + strings.TrimSpace(al) + "}]\n"}, "a", "al"},
		{"wrapped twice", files{"a": fmt.Sprintf(`{"line":%q}`, fmt.Sprintf(`{"log":%q}`, al))}, "a", "al"},
		{
			"an event in a request's body",
			files{"a": `{"log":{"requestObject":` + strings.TrimSpace(bo) + "," + strings.TrimSpace(al)[1:] + "}"}, "a", "al",
		},
		{"still being compressed", files{"a": cut[:len(cut)-100]}, "a", "a is named; al"},
		{"after copytruncate", files{"a.log": "", "a.log.1": hole + al}, "a.log", "al"},
		{"and compressed", files{"a.log": hole, "a.log.2.gz": packed(hole + al)}, "a.log", "al"},
		{"zeros between two logs", files{"a": line("cy get") + hole[:8<<20-100] + al}, "a", "al"},
		{"an empty one, compressed", files{"a": al, "a.1.gz": packed(""), "a.2.zst": zstandard("")}, "a", "al"},
		{"zstd, under a wrong name", files{"a.log": "", "a.log.1.gz": zstandard(al)}, "a.log", "al"},
		{"bzip2", files{"a.log": "", "a.log.1.bz2": string(bzipped)}, "a.log", "al"},
		{"UTF-16", files{"a": wide}, "a", "al"},
		{"xz", files{"a": al, "a.1.xz": "\xfd7zXZ\x00\x00\x04"}, "a", "a.1.xz is named; al"},
		{"a damaged start", files{"a": al, "a.1.gz": cut[:20]}, "a", "a.1.gz is named; al"},
		{"damaged documents", files{"a": strings.ReplaceAll(al, ",", ",\n") + "}" + bo[:50]}, "a", "a is named; al"},

		// A misplaced event shows what is not read.
		{"blocks of other times", files{"a": early + bo + early + al + late + bo + large(late)}, "a", "al"},
		{"an earlier file", files{"a": al, "a-2026-01-02T11-30-00.000.gz": packed(line("cy get at=-1h") + bo)}, "a", "al"},
		{"the rest of a rotated file", files{"a.log": "", "a.log.1.gz": packed(al + line("cy get at=1h") + bo)}, "a.log", "al"},

		{"missing", nil, "a", "/a: file does not exist"},
		{
			"the policy",
			files{"a": "kind: Policy"}, "a", "/a: it has no audit events in JSON, either plain or compressed with gzip, zstd or bzip2",
		},
	} {
		if got := answer(t, tt.files, tt.pattern, "deleted"); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestRotatedNames(t *testing.T) {
	for want, names := range map[string][]string{
		"al": {
			"audit.log.1", "audit.log.1.gz", "audit.log-20260103-1767398400.gz", "audit.log-2026-01-03", "audit.log.2026-01-03_00",
			"audit.log20260103", "audit.log.old", "audit.log-2026010300.backup", "audit.1.log", "audit-20260103.log.gz", "audit.log.1.log",
			"audit-2026-01-02T12-30-00.000.log", "audit-2026-01-02T12-30-00.000-size.log.gz", "audit-2026-01-02T12-30-00.000.log.1.gz",
		},
		"?": {"audit-staging.log", "audit-cluster2.log", "audit.yaml", "old-audit.log", "audit-1.yaml"},
	} {
		for _, name := range names {
			if got := answer(t, map[string]string{"audit.log": "", name: line("al delete")}, "audit.log", "deleted"); got != want {
				t.Errorf("%s: %s, want %s", name, got, want)
			}
		}
	}
}

// TestUnopenedFile: it is named, and the others are still read.
func TestUnopenedFile(t *testing.T) {
	name, warnings := filepath.Join(t.TempDir(), "audit.log"), ""
	testaid.Must(t, os.WriteFile(name, []byte(line("al delete")), 0o600))
	testaid.Must(t, os.Symlink("audit.log.1", name+".1"))
	testaid.Must(t, os.Symlink("unmounted", name+".2"))
	_, err := audit.Open([]string{name}, func(text string) { warnings += text })
	if err != nil || !testaid.Shows(t, warnings, name+".1", name+".2") {
		t.Errorf("%v, %s", err, warnings)
	}
}

// FuzzRotated checks that no rotated file keeps the log from being read.
func FuzzRotated(f *testing.F) {
	for _, text := range []string{packed(line("bo get")), zstandard("\x00" + line("bo get")), "BZh91AY&SY", "\xff\xfe{\x00"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, rotated string) {
		got := answer(t, map[string]string{"a": line("al delete"), "a.1": rotated}, "a", "deleted")
		if got = strings.TrimPrefix(got, "a.1 is named; "); got != "al" && got != "?" {
			t.Error(got)
		}
	})
}

// FuzzLog checks that no further line gives a write to another user.
func FuzzLog(f *testing.F) {
	for _, request := range []string{"bo delete", "bo deletecollection name=", "bo patch query=%zz code=504"} {
		f.Add(line(request))
	}
	f.Fuzz(func(t *testing.T, more string) {
		if got := answer(t, map[string]string{"a": line("al delete") + more}, "a", "deleted"); got != "al" && got != "?" {
			t.Error(got)
		}
	})
}

// BenchmarkHour names an hour's 7,200 writes from 1 GiB of events. The others are reads and lease renewals.
func BenchmarkHour(b *testing.B) {
	for _, tt := range []struct {
		name  string
		hours int
	}{{"day", 24}, {"day.gz", 24}, {"hour", 1}} {
		b.Run(tt.name, func(b *testing.B) {
			name := filepath.Join(b.TempDir(), tt.name)
			writes := generate(b, name, tt.hours)
			log, err := audit.Open([]string{name}, nil)
			testaid.Must(b, err)
			b.ReportAllocs()
			for b.Loop() {
				users, err := log.Users(b.Context(), writes[len(writes)-7200:])
				if err != nil || slices.Contains(users, audit.User{}) {
					b.Fatal("a user is missing", err)
				}
			}
		})
	}
}

func generate(b *testing.B, name string, hours int) (writes []audit.Write) {
	file, err := os.Create(name)
	testaid.Must(b, err)
	buffer := bufio.NewWriter(file)
	defer func() { testaid.Must(b, errors.Join(buffer.Flush(), file.Close())) }()
	out := io.Writer(buffer)
	if strings.HasSuffix(name, ".gz") {
		packer := gzip.NewWriter(buffer)
		defer func() { testaid.Must(b, packer.Close()) }()
		out = packer
	}
	steps, size := 7200*hours, 0
	random, others := testaid.NewRandom(b), []string{"cy get", "cy update resource=leases"}
	for step := range steps {
		common := fmt.Sprintf(" name=%d at=%ds", step%500, step/2)
		writes = append(writes, write("edited"+common))
		for next := "al patch"; next == "al patch" || size < 1<<30/steps*step; next = others[random.IntN(2)] {
			n, _ := io.WriteString(out, line(fmt.Sprint(next, common, " ", random.Uint64())))
			size += n
		}
	}
	return writes
}
