package join

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/testaid"
)

// situationOf describes the machine at cp3's address, in a cluster of cp1 to cp3, by words.
func situationOf(words string) (s situation) {
	var all []clusterspec.Member
	for id := range uint64(3) {
		url := fmt.Sprintf("https://10.0.0.%d:2380", id+1)
		all = append(all, clusterspec.Member{ID: id + 1, Name: fmt.Sprint("cp", id+1), PeerURLs: []string{url}})
	}
	s.OwnURL, s.roster = all[2].PeerURLs[0], roster.Beginning{Members: all}.First()
	flags := map[string]*bool{
		"--new": &s.New, "--recover": &s.Recover, "--rejoin": &s.Rejoin, "--moved": &s.Moved, "data": &s.hasData,
		"seated": &s.seated, "serving": &s.Serving, "foreign": &s.Foreign,
	}
	for _, word := range strings.Fields(words) {
		switch word, value, _ := strings.Cut(word, "="); word {
		case "member":
			s.Own, s.Known, s.hasData = all[2], all, true
		case "led":
			s.Members, s.Leader, s.Up = all, all[0], []uint64{1, 2}
		case "one":
			s.Members, s.Up = all, []uint64{1}
		case "whole":
			s.Up = []uint64{1, 2, 3}
		case "removed":
			s.Members, s.roster = all[:2], s.roster.Follow(all[:2])
		case "elsewhere":
			s.OwnURL = "https://10.0.0.4:2380"
		case "original":
			s.Original = "10.0.0.3:2380"
		case "split":
			s.Split = []string{"https://10.0.0.1:2380", "https://10.0.0.9:2380"}
		case "newer":
			s.Newer = []string{"cp1"}
		case "follower":
			s.Follower = all[0].PeerURLs[0]
		case "names":
			s.PeerURLs = []string{"https://10.0.0." + value + ":2380"}
			s.Reached = []string{"10.0.0.1:2380", "10.0.0.2:2380"}
		case "recovered":
			r := &clusterspec.Recovery{From: 10, To: 1000}
			s.Sides = [2]clusterspec.Side{{Name: "this machine", Revision: 1002, Recovery: r}, {Name: "cp1", Revision: 17}}
		case "damaged":
			s.Damage = errors.New("the Raft log is lost")
		case "doubt":
			s.Doubt = errors.New("10.0.0.1:2380 has a different token")
		case "departed":
			s.Members, s.Known = all[:2], nil
			s.roster = s.roster.Retire(3, roster.Reason(value))
		case "namesake": // cp2 has the name of a member that a person has removed
			s.roster.Machines = append([]roster.Machine{{ID: 9, Name: "cp2", Left: roster.Declared}}, s.roster.Machines...)
		case "down":
			s.Up = []uint64{1, 3}
		case "retired":
			s.retired = "a person has removed it"
		case "outdated":
			s.New, s.list.Unknown = true, all[1:2]
		case "diverged":
			s.roster = s.roster.Edit(3, func(m *roster.Machine) { m.Diverged = true })
		case "unlisted":
			s.New, s.list.Surplus = true, all[1:2]
		case "--replace":
			s.Replace = []string{value}
		default:
			*flags[word] = true
		}
	}
	return s
}

func TestJobs(t *testing.T) {
	var said strings.Builder
	for _, tt := range []struct {
		words   string
		job     Job
		refusal advice.Code
		gone    string
	}{
		{words: "led whole elsewhere", job: JobAdd},
		{words: "led", job: JobAdd},
		{words: "led --replace=cp3", job: JobAdd, gone: "cp3"},
		{words: "led --new", job: JobAdd},
		{words: "led --recover", job: JobAdd},
		{words: "led elsewhere", refusal: ErrMemberDown},
		{words: "led elsewhere --replace=typo", refusal: roster.ErrUnknown},
		{words: "led member serving --replace=typo", job: JobKeep},
		{words: "led elsewhere departed=node-deleted --replace=cp3", job: JobAdd, gone: "cp3"},
		{words: "led elsewhere departed=replaced --replace=cp3", job: JobAdd, gone: "cp3"},
		{words: "led elsewhere departed=removed --replace=cp3", job: JobAdd},
		{words: "led member serving namesake --replace=cp2", job: JobKeep},
		{words: "led member serving namesake down --replace=cp2", job: JobKeep},
		{words: "led member serving down --replace=cp2", job: JobKeep, gone: "cp2"},
		{words: "led elsewhere namesake down --replace=cp2", refusal: ErrMemberDown},
		{words: "led elsewhere namesake down --replace=2", job: JobAdd, gone: "cp2"},
		{words: "led elsewhere unlisted down", job: JobAdd, gone: "cp2"},
		{words: "led elsewhere unlisted whole", job: JobAdd},
		{words: "led member serving unlisted down", job: JobKeep},
		{words: "led member departed=removed retired", job: JobAdd},
		{words: "led member departed=removed foreign", refusal: ErrOwnData},
		{words: "led member departed=replaced diverged", refusal: ErrOwnData},
		{words: "led member departed=removed outdated", refusal: ErrOldList},
		{words: "led member serving outdated", job: JobKeep},
		{words: "led elsewhere outdated down --replace=cp2", job: JobAdd, gone: "cp2"},
		{words: "member retired --recover", refusal: ErrRetired},
		{words: "retired --recover", refusal: ErrRetired},
		{words: "led elsewhere --replace=CP3", job: JobAdd, gone: "cp3"},
		{words: "led elsewhere --replace=10.0.0.3", job: JobAdd, gone: "cp3"},
		{words: "led elsewhere --replace=cp2", refusal: ErrMemberUp},
		{words: "led split", refusal: ErrTwoClusters},
		{words: "led data", refusal: ErrOwnData},
		{words: "led data --rejoin", job: JobAdd},
		{words: "led member foreign serving", refusal: ErrOwnData},
		{words: "led member damaged", refusal: ErrOwnData},
		{words: "led member removed --recover", refusal: ErrOwnData},
		{words: "led member removed --rejoin", job: JobAdd},
		{words: "led member", job: JobKeep},
		{words: "led member serving --rejoin --replace=cp3", job: JobKeep},
		{words: "led member elsewhere original --moved", refusal: ErrCopy},
		{words: "led member elsewhere", refusal: ErrCopy},
		{words: "member elsewhere --moved", job: JobKeep},
		{words: "member elsewhere seated", job: JobKeep},
		{words: "member --rejoin", refusal: ErrNoCluster},
		{words: "member serving --recover", job: JobForce}, // a member without a vote still names its dead leader
		{words: "member one --rejoin", refusal: ErrNoMajority},
		{words: "member --recover", job: JobForce},
		{words: "member one --recover", job: JobKeep},
		{words: "member follower --recover", refusal: ErrAlive},
		{words: "led member foreign serving recovered --recover", refusal: ErrOwnData},
		{words: "led member foreign serving recovered --rejoin names=1", job: JobAdd},
		{words: "led member foreign serving recovered --rejoin names=3", refusal: ErrNoCluster},
		{words: "led member serving --rejoin names=9", refusal: ErrNoCluster},
		{words: "led member serving --rejoin names=3", job: JobKeep},
		{words: "led data --rejoin names=9", refusal: ErrNoCluster},
		{words: "member newer --recover", refusal: ErrSurvivor},
		{words: "member doubt --recover", refusal: ErrSurvivor},
		{words: "member elsewhere --recover", refusal: ErrCopy},
		{words: "", refusal: ErrNoCluster},
		{words: "data --new", job: JobFound},
		{words: "led data --new", refusal: ErrOwnData},
		{words: "led member serving --new", job: JobKeep},
		{words: "led member serving foreign --new", refusal: ErrOwnData},
		{words: "one --new", refusal: ErrNoMajority},
		{words: "--recover", job: JobRestore},
		{words: "one --recover", refusal: ErrNoMajority},
		{words: "doubt --recover", refusal: ErrSurvivor},
		{words: "data --recover", job: JobResume},
	} {
		s := situationOf(tt.words)
		var gone []clusterspec.Member
		job, err := s.job()
		if err == nil {
			gone, _, err = s.removals(job)
		}
		if err != nil {
			job, gone = "", nil
			fmt.Fprintf(&said, "# %s\n%v\n", tt.words, err)
		}
		if job != tt.job || labels(gone) != tt.gone || errors.Is(err, tt.refusal) != (err != nil) {
			t.Errorf("%s: %q without %v: %v", tt.words, job, gone, err)
		}
	}
	testaid.Transcript(t, said.String())
}

func FuzzPeerURL(f *testing.F) {
	for text, want := range map[string]string{
		"10.0.0.1": "https://10.0.0.1:2380", "HTTPS://CP1:2390/": "https://cp1:2390", "FD00:0::1": "https://[fd00::1]:2380",
		"[fd00::1]": "https://[fd00::1]:2380", "http://10.0.0.1:2380": "", "0.0.0.0": "", "10.0.0.1/24": "", "root@cp1": "", "": "",
	} {
		f.Add(text)
		if got, err := PeerURL(text); got != want {
			f.Errorf("%q: %q, %v", text, got, err)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		if url, err := PeerURL(text); err == nil && !strings.HasPrefix(url, "https://") {
			t.Errorf("%q is %q", text, url)
		}
	})
}
