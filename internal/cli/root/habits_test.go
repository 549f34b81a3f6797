package root_test

import (
	"iter"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/cli/root"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// flagsFor has the flags that a command needs for each thing that it does.
var flagsFor = map[string][]string{
	"reports":  {"-o", "json"},
	"changes":  {"--dry-run", "-y"},
	"connects": {"--from=a:1", "--endpoints=a:1", "--cacert=file", "--user=name"},
	"selects":  {"-A", "-n", "shop"},
	"looks":    {"--since=1h"}, // back in time
	"opens":    {"--data-dir=d", "--config-file=f"},
}

// activities says what each command does.
var activities = map[string]string{
	"status": "reports connects", "version": "reports", "token": "", "kine": "",
	"member list": "reports connects", "member remove": "reports changes connects", "member leave": "reports changes connects",
	"member resize": "reports changes connects",

	"reset": "changes opens", "restore": "reports changes opens", "repair": "changes opens", "check": "reports connects opens",
	"migrate": "changes reports", "join": "changes reports",
	"import": "changes connects", "export": "changes connects", "verify": "reports",
	"snapshot list": "reports opens", "snapshot status": "reports", "snapshot save": "reports connects opens",
	"snapshot restore": "changes opens", "snapshot retire": "changes opens",

	"tenant list": "reports connects", "tenant backup": "connects", "tenant delete": "changes connects",
	// These have no dry run, because their checks need the tenant's lock, which is a write.
	"tenant create": "connects", "tenant restore": "connects", "tenant move": "connects", "tenant resume": "connects",

	"get": "reports connects selects", "ls": "reports connects selects", "web": "connects looks", "purge": "changes connects selects",
	"log": "reports connects selects looks", "diff": "reports connects selects looks", "top": "reports connects selects looks",
	"undo": "reports changes connects selects looks", "undelete": "reports changes connects selects looks",
}

// leaves yields the visible commands that do something, by name.
func leaves(root *cobra.Command) iter.Seq2[string, *cobra.Command] {
	return func(yield func(string, *cobra.Command) bool) {
		for queue := slices.Clone(root.Commands()); len(queue) > 0; queue = queue[1:] {
			c := queue[0]
			queue = append(queue, c.Commands()...)
			if !c.Hidden && !c.HasSubCommands() && !yield(strings.TrimPrefix(c.CommandPath(), "keelson "), c) {
				return
			}
		}
	}
}

// TestHabits: commands that do the same take the same flags, and a letter always stands for the same flag.
func TestHabits(t *testing.T) {
	letters, names := map[string]string{}, map[string]string{}
	for name, c := range leaves(root.New()) {
		does, ok := activities[name]
		if !ok {
			t.Errorf("add %s to activities", name)
		}
		for activity := range strings.FieldsSeq(does) {
			if err := c.ParseFlags(flagsFor[activity]); err != nil || flagsFor[activity] == nil {
				t.Errorf("%s %s: %v", name, activity, err)
			}
		}
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if other, ok := letters[f.Name]; ok && other != f.Shorthand {
				t.Errorf("%s: --%s has the letter %q, and elsewhere %q", name, f.Name, f.Shorthand, other)
			}
			if other, ok := names[f.Shorthand]; ok && other != f.Name && f.Shorthand != "" {
				t.Errorf("%s: -%s is --%s, and elsewhere --%s", name, f.Shorthand, f.Name, other)
			}
			letters[f.Name], names[f.Shorthand] = f.Shorthand, f.Name
		})
		help := clitest.MustRun(t, append(strings.Fields(name), "--help")...)
		if own, _, _ := strings.Cut(help, "\nConnecting:\n"); strings.Contains(own, "\n  --cacert ") {
			t.Errorf("the help of %s does not group the connection flags", name)
		}
	}
}

// TestNamingAServer: each way to name a server works in each command.
func TestNamingAServer(t *testing.T) {
	s := clitest.NewServer(t)
	socket := strings.TrimPrefix(s.Endpoint, "unix://")
	for _, command := range []string{"member list --timeout=1m", "tenant list -o json", "top -A", "import --dry-run", "snapshot save --force " + t.TempDir() + "/db"} {
		for _, flag := range []string{" --from=", " --endpoints="} {
			for _, server := range []string{s.Endpoint, socket} {
				clitest.Prints(t, clitest.ExitOK, command+flag+server)
			}
		}
	}
}

func TestCompletion(t *testing.T) {
	s := clitest.NewStore(t)
	for _, key := range []string{"shop/settings", "shop/gone", "shop/$(id)", "blog/posts"} {
		s.Object("/registry/configmaps/"+key, "v1", "ConfigMap", "", "")
	}
	s.Remove("/registry/configmaps/shop/gone")
	s.Object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships.example.com", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", "")
	clitest.MustRun(t, "tenant", "create", "team", "--from="+s.Endpoint)
	for line, want := range map[string]string{
		"get FROM configm":            "configmaps",
		"get FROM pods,shi":           "pods,ships.example.com",
		"undelete FROM -n shop cm/":   "cm/gone cm/settings",
		"log FROM -A cm p":            "posts",
		"top FROM -n s":               "shop",
		"undo FROM -A --exclude cm/p": "cm/posts",
		"member remove FROM d":        "default",
		"tenant delete FROM t":        "team",
		"check -o j":                  "json",
		"undo --include data,f":       "data,finalizers",
		"log --since y":               "yesterday",
		"--auto-compaction-mode p":    "periodic",
	} {
		// A busy machine can miss the deadline.
		out := clitest.Settles(t, clitest.ExitOK, "__complete "+strings.Replace(line, "FROM", "--from="+s.Endpoint, 1), strings.Fields(want)...)
		if got := strings.Join(strings.Fields(out), " "); got != want+" :4" {
			t.Errorf("%s: %s", line, got)
		}
	}

	silent, err := net.Listen("tcp", "127.0.0.1:0")
	testaid.Must(t, err)
	defer silent.Close()
	for _, line := range []string{"get FROM cm/", "member remove FROM d", "tenant delete FROM t"} {
		line = strings.Replace(line, "FROM", "--dial-timeout=24h --from="+silent.Addr().String(), 1)
		if out := clitest.Prints(t, clitest.ExitOK, "__complete "+line); strings.TrimSpace(out) != ":4" {
			t.Errorf("%s: %s", line, out)
		}
	}
}
