package client

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/base/advice"
)

// kubeconfig is one file, or several merged ones.
type kubeconfig struct {
	Current                   string `yaml:"current-context"`
	Clusters, Users, Contexts []entry
}

// entry is an item of any of a kubeconfig's three lists.
type entry struct {
	Name    string
	Cluster cluster
	User    user
	Context struct{ Cluster, User, Namespace string }

	file string // relative paths start at its directory
}

type cluster struct {
	Server     string
	ServerName string         `yaml:"tls-server-name"`
	Insecure   bool           `yaml:"insecure-skip-tls-verify"`
	Proxy      string         `yaml:"proxy-url"`
	CA         string         `yaml:"certificate-authority"`
	CAData     string         `yaml:"certificate-authority-data"`
	Other      map[string]any `yaml:",inline"`
}

type user struct {
	Cert      string `yaml:"client-certificate"`
	CertData  string `yaml:"client-certificate-data"`
	Key       string `yaml:"client-key"`
	KeyData   string `yaml:"client-key-data"`
	Token     string
	TokenFile string `yaml:"tokenFile"`
	Exec      *plugin
	Username  string
	Password  string
	As        string
	AsUID     string              `yaml:"as-uid"`
	AsGroups  []string            `yaml:"as-groups"`
	AsExtra   map[string][]string `yaml:"as-user-extra"`
	Other     map[string]any      `yaml:",inline"`
}

// identify adds the user's password, and the identity that the user impersonates.
func (u user) identify(req *http.Request) {
	if u.Username != "" {
		req.SetBasicAuth(u.Username, u.Password)
	}
	add := func(name string, values ...string) {
		for _, value := range values {
			if value != "" {
				req.Header.Add("Impersonate-"+name, value)
			}
		}
	}
	add("User", u.As)
	add("Uid", u.AsUID)
	add("Group", u.AsGroups...)
	for name, values := range u.AsExtra {
		add("Extra-"+url.QueryEscape(name), values...)
	}
}

// proxy returns the function that selects the proxy of a request.
func (c cluster) proxy() (func(*http.Request) (*url.URL, error), bool) {
	if c.Proxy == "" {
		return http.ProxyFromEnvironment, true
	}
	u, err := url.Parse(c.Proxy)
	return http.ProxyURL(u), err == nil && slices.Contains([]string{"http", "https", "socks5"}, u.Scheme)
}

// getenv returns the last value of a variable.
func getenv(environ []string, name string) (value string) {
	for _, pair := range environ {
		if rest, ok := strings.CutPrefix(pair, name+"="); ok {
			value = rest
		}
	}
	return value
}

// load reads the files that kubectl would read. As there, the first file that sets a name wins.
func load(o Options) (*kubeconfig, error) {
	files := filepath.SplitList(getenv(o.Environ, "KUBECONFIG"))
	if o.Kubeconfig != "" {
		files = []string{o.Kubeconfig}
	} else if home := getenv(o.Environ, "HOME"); len(files) == 0 && home != "" {
		files = []string{filepath.Join(home, ".kube", "config")}
	}
	var merged kubeconfig
	found := false
	for _, file := range files {
		text, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		var one kubeconfig
		if err := yaml.Unmarshal(text, &one); err != nil {
			return nil, fmt.Errorf("%s is not a valid kubeconfig", file) // the parser's message may quote a credential
		}
		for _, entries := range [][]entry{one.Clusters, one.Users, one.Contexts} {
			for i, e := range entries {
				if slices.ContainsFunc(entries[:i], func(other entry) bool { return other.Name == e.Name }) {
					return nil, fmt.Errorf("%s is not a valid kubeconfig: the name %q appears twice in one list", file, e.Name)
				}
			}
		}
		add := func(all *[]entry, entries []entry) {
			for _, e := range entries {
				e.file = file
				*all = append(*all, e)
			}
		}
		add(&merged.Clusters, one.Clusters)
		add(&merged.Users, one.Users)
		add(&merged.Contexts, one.Contexts)
		merged.Current, found = cmp.Or(merged.Current, one.Current), true
	}
	missing := fmt.Errorf("no kubeconfig at %s; use --kubeconfig or KUBECONFIG", cmp.Or(strings.Join(files, ", "), "~/.kube/config"))
	switch {
	case found:
		return &merged, nil
	case o.Kubeconfig+getenv(o.Environ, "KUBECONFIG") != "": // a mistyped file name must not select another cluster
		return nil, missing
	case getenv(o.Environ, "KUBERNETES_SERVICE_HOST") != "":
		return inCluster(o.Environ), nil
	}
	return nil, advice.Tag(missing, ErrNoDefault)
}

// ErrNoDefault means that the user has named no kubeconfig, and has none in the default location.
const ErrNoDefault advice.Code = "no-default-kubeconfig"

// serviceAccountDir has the credentials of a pod. Tests change it.
var serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// inCluster returns a kubeconfig for the service account of a pod.
func inCluster(environ []string) *kubeconfig {
	const name = "in-cluster"
	address := net.JoinHostPort(getenv(environ, "KUBERNETES_SERVICE_HOST"), cmp.Or(getenv(environ, "KUBERNETES_SERVICE_PORT"), "443"))
	e := entry{
		Name: name, file: "the pod's service account",
		Cluster: cluster{Server: "https://" + address, CA: filepath.Join(serviceAccountDir, "ca.crt")},
		User:    user{TokenFile: filepath.Join(serviceAccountDir, "token")},
	}
	namespace, _ := os.ReadFile(filepath.Join(serviceAccountDir, "namespace")) // without it, the namespace is default
	e.Context.Cluster, e.Context.User, e.Context.Namespace = name, name, strings.TrimSpace(string(namespace))
	return &kubeconfig{name, []entry{e}, []entry{e}, []entry{e}}
}

// resolve returns a context, its cluster and its user.
func (k *kubeconfig) resolve(name string) (context, server, login entry, err error) {
	if name == "" {
		return context, server, login, errors.New("the kubeconfig has no current context; use --context")
	}
	if context, err = find(k.Contexts, "context", name); err != nil {
		return context, server, login, err
	}
	if server, err = find(k.Clusters, "cluster", context.Context.Cluster); err != nil {
		return context, server, login, err
	}
	if context.Context.User != "" {
		if login, err = find(k.Users, "user", context.Context.User); err != nil {
			return context, server, login, err
		}
	}
	return context, server, login, cmp.Or(server.refuse("cluster", server.Cluster.Other), login.refuse("user", login.User.Other))
}

func find(entries []entry, what, name string) (entry, error) {
	i := slices.IndexFunc(entries, func(e entry) bool { return e.Name == name })
	if i < 0 {
		return entry{}, fmt.Errorf("the kubeconfig has no %s %q", what, name)
	}
	return entries[i], nil
}

// refuse rejects unsupported settings. Ignoring one could change who writes, or where to.
func (e entry) refuse(what string, settings map[string]any) error {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if value := settings[name]; value == nil || value == false || value == "" || name == "extensions" || name == "disable-compression" {
			continue
		}
		return fmt.Errorf("%s: %s %q sets %s, which keelson does not support; "+
			"use a context with a client certificate, a token or an exec plugin", e.file, what, e.Name, name)
	}
	return nil
}

// path resolves a path that the entry names.
func (e entry) path(name string) string {
	if name == "" || filepath.IsAbs(name) {
		return name
	}
	return filepath.Dir(e.file) + string(filepath.Separator) + name // Join would drop the "./" that a command needs
}

// read returns a setting that is given as base64 data or as a file; nil if it is not set.
func (e entry) read(setting, data, file string) (content []byte, err error) {
	if data != "" {
		content, err = base64.StdEncoding.DecodeString(data)
	} else if file != "" {
		content, err = os.ReadFile(e.path(file))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %s of %q: %w", e.file, setting, e.Name, err)
	}
	return content, nil
}
