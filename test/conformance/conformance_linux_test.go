package conformance

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/launch"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

var (
	focus   = flag.String("focus", "", "run only the conformance tests that match this regular expression")
	clients = flag.Int("clients", 2, "how many of the three nodes kube-apiserver uses; the third is the one that is killed")
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestConformance(t *testing.T) {
	tier.Scheduled(t, "conformance")
	s := newSuite(t)
	for _, backend := range harness.Backends(t) {
		s.inSetup(t, string(backend)+"/one_node", func(t *testing.T, p part) {
			s.start(t, p, harness.StartServer(t, backend)).wait(t)
		})
		s.inSetup(t, string(backend)+"/failovers", func(t *testing.T, p part) {
			nodes := harness.StartCluster(t, backend)
			r := s.start(t, p, nodes[:*clients]...)
			failovers := failOverUntil(t, r.Done(), nodes, nodes[2])
			checkFailovers(t, failovers, r.wait(t))
		})
		if backend == harness.Keelson {
			s.inSetup(t, "keelson/postgres", func(t *testing.T, p part) {
				s.start(t, p, harness.StartServer(t, backend, "--datastore", harness.StartPostgres(t).URL("keelson"))).wait(t)
			})
		}
	}
}

// part is a group of tests that gets its own cluster.
type part struct {
	name      string
	labels    string // selects the tests for Ginkgo
	processes int
	wanted    []string
}

// inSetup runs a test for both parts at once. The tests marked Serial each need a whole cluster, and wait for 17 minutes in all.
// The other part keeps two cores busy, so the setups take turns at it. Side by side, they miss the tests' deadlines.
func (s *suite) inSetup(t *testing.T, setup string, test func(*testing.T, part)) {
	serial := part{name: "serial", labels: "Conformance && Serial", processes: 1}
	parallel := part{name: "parallel", labels: "Conformance && !Serial", processes: 12}
	for _, name := range s.wanted {
		if strings.Contains(name, "[Serial]") {
			serial.wanted = append(serial.wanted, name)
		} else {
			parallel.wanted = append(parallel.wanted, name)
		}
	}
	for _, p := range []part{serial, parallel} {
		if len(p.wanted) == 0 { // only with -focus
			continue
		}
		t.Run(setup+"/"+p.name, func(t *testing.T) {
			t.Parallel()
			if p.processes > 1 {
				s.turn.Lock()
				t.Cleanup(s.turn.Unlock)
			}
			test(t, p)
		})
	}
}

// suite is what the setups share.
type suite struct {
	root     string // the checkout
	programs string // a directory of links
	images   string
	wanted   []string // the names of the tests to run
	excluded []string
	turn     sync.Mutex // is held by the cluster that runs tests in parallel
}

func newSuite(t *testing.T) *suite {
	if os.Geteuid() != 0 {
		t.Fatal("the nodes need root")
	}
	coreDNS := os.Getenv("COREDNS")
	if coreDNS == "" {
		t.Fatal("COREDNS must name the program: run make test-conformance")
	}
	root, err := harness.Root()
	testaid.Must(t, err)
	dir := harness.TempDir(t)
	s := &suite{root: root, programs: filepath.Join(dir, "bin"), images: filepath.Join(dir, "images.tar")}

	// The test of the aggregation layer runs a second API server, whose etcd is keelson in every setup.
	programs := map[string]string{"coredns": coreDNS, "etcd": harness.KeelsonBinary(t)}
	for _, name := range []string{"e2e.test", "ginkgo", "agnhost", "nonewprivs", "sample-apiserver"} {
		programs[name] = harness.Tool(t, name)
	}
	for name := range strings.FieldsSeq("kube-apiserver kube-controller-manager kube-scheduler kubelet kube-proxy kubeadm kubectl") {
		programs[name], err = harness.E2ERelease.Build(name)
		testaid.Must(t, err)
	}
	testaid.Must(t, os.Mkdir(s.programs, 0o755))
	for name, path := range programs {
		testaid.Must(t, os.Symlink(path, filepath.Join(s.programs, name)))
	}

	source := kubernetesSource(t, root)
	s.selectTests(t, source)
	images := exec.Command(filepath.Join(root, "test/conformance/images.sh"), source, s.programs)
	images.Dir = dir
	testaid.Must(t, launch.Run(images))
	return s
}

// kubernetesSource returns the directory of the module k8s.io/kubernetes.
func kubernetesSource(t *testing.T, root string) string {
	download := exec.Command("go", "mod", "download", "-json", "k8s.io/kubernetes")
	download.Dir = filepath.Join(root, harness.E2EModule)
	download.Env = append(os.Environ(), "GOWORK=off")
	out, err := download.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", download, err, out)
	}
	var module struct{ Version, Dir string }
	testaid.Must(t, json.Unmarshal(out, &module))
	if module.Version != harness.E2ERelease.Version {
		t.Fatalf("%s requires Kubernetes %s, want %s", harness.E2EModule, module.Version, harness.E2ERelease.Version)
	}
	return module.Dir
}

// selectTests wants every test in the release's own list, except those in excluded.txt.
func (s *suite) selectTests(t *testing.T, source string) {
	text, err := os.ReadFile(filepath.Join(source, "test/conformance/testdata/conformance.yaml"))
	testaid.Must(t, err)
	var tests []struct{ Codename string }
	testaid.Must(t, yaml.Unmarshal(text, &tests))
	var release []string
	for _, test := range tests {
		release = append(release, test.Codename)
	}
	text, err = os.ReadFile("excluded.txt")
	testaid.Must(t, err)
	s.excluded, err = parseExcluded(string(text), release)
	testaid.Must(t, err)
	focused, err := regexp.Compile(*focus)
	testaid.Must(t, err)
	for _, name := range release {
		if focused.MatchString(name) && !slices.Contains(s.excluded, name) {
			s.wanted = append(s.wanted, name)
		}
	}
	if len(s.wanted) == 0 {
		t.Fatal("no test is selected")
	}
	t.Logf("Kubernetes %s has %d conformance tests: %d are excluded, and %d run",
		harness.E2ERelease.Version, len(release), len(s.excluded), len(s.wanted))
}

// run is a cluster in which the tests are running.
type run struct {
	*harness.Process
	wanted []string
	dir    string
}

func (s *suite) start(t *testing.T, p part, servers ...*harness.Server) *run {
	setup := strings.ReplaceAll(strings.TrimPrefix(t.Name(), "TestConformance/"), "/", "-")
	dir := filepath.Join(s.root, "bin/test/conformance", setup)
	testaid.Must(t, os.RemoveAll(dir))
	testaid.Must(t, os.MkdirAll(dir, 0o700))
	t.Cleanup(func() {
		removeGroups(t, dir)
		for _, server := range servers {
			testaid.Must(t, os.WriteFile(filepath.Join(dir, filepath.Base(server.LogFile)), server.Log(), 0o600))
		}
	})
	var endpoints []string
	for _, server := range servers {
		endpoints = append(endpoints, server.Endpoint)
	}
	args := []string{
		"PATH=" + s.programs + ":" + os.Getenv("PATH"), "HOME=" + dir, fmt.Sprintf("GROUP=keelson-test-%d-%s", os.Getpid(), setup),
		"unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child",
		"setsid", // with the scheduler's autogroups, all control planes would otherwise share the CPU weight of one node
		filepath.Join(s.root, "test/conformance/cluster.sh"), strings.Join(endpoints, ","), s.images,
		"ginkgo", "--timeout=70m", "--no-color", "--silence-skips", "--json-report=report.json", "--output-dir=" + dir,
		fmt.Sprint("--procs=", p.processes), "--label-filter=" + p.labels, "--focus=" + *focus,
	}
	for _, name := range s.excluded {
		args = append(args, "--skip="+regexp.QuoteMeta(name))
	}
	args = append(args, filepath.Join(s.programs, "e2e.test"))
	// A proxy's variables would redirect the clients, so the environment starts empty.
	return &run{harness.StartProcess(t, dir, "e2e", "env", append([]string{"-i"}, args...)...), p.wanted, dir}
}

// wait fails the test unless all wanted tests pass, and returns Ginkgo's report.
func (r *run) wait(t *testing.T) []spec {
	<-r.Done()
	text, err := os.ReadFile(filepath.Join(r.dir, "report.json"))
	if err != nil {
		t.Fatalf("%v; the end of %s:\n%s", err, r.LogFile, r.LogTail(40))
	}
	var reports []struct {
		SuiteSucceeded bool
		RunTime        time.Duration
		SpecReports    []spec
	}
	testaid.Must(t, json.Unmarshal(text, &reports))
	report := reports[0]
	problems := judge(r.wanted, report.SpecReports)
	for _, problem := range problems {
		t.Error(problem)
	}
	if !report.SuiteSucceeded {
		t.Errorf("the suite failed; the end of %s:\n%s", r.LogFile, r.LogTail(40))
	}
	t.Logf("%d of %d tests passed in %v", len(r.wanted)-len(problems), len(r.wanted), report.RunTime.Round(time.Second))
	return report.SpecReports
}

// removeGroups removes the control groups that node.sh has listed. That fails until their last process has exited.
func removeGroups(t *testing.T, dir string) {
	list, _ := os.ReadFile(filepath.Join(dir, "cgroups")) // missing if no node has started
	deadline := time.Now().Add(launch.Patience)
	for group := range strings.FieldsSeq(string(list)) {
		for launch.Run(exec.Command("find", group, "-type", "d", "-delete")) != nil {
			if time.Now().After(deadline) {
				t.Errorf("cannot remove the control group %s", group)
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
}
