package source

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cli"
)

// sourceFlags say what to read, and how.
var sourceFlags = []string{
	"from", "user", "etcd-prefix", "encryption-provider-config", "cacert", "cert", "key", "insecure-skip-tls-verify", "timeline", "since", cli.IdentityFlag,
	"config-file", AuditFlag,
}

// SourceFlags returns the flags that make another command read the same sources, except those that it lacks.
func (o *Reader) SourceFlags(lacks ...string) string {
	return o.formatFlags(func(name string) bool { return slices.Contains(sourceFlags, name) && !slices.Contains(lacks, name) })
}

// Scope returns the arguments that make another command select the same objects.
func (o *Reader) Scope() string {
	namespace := " -n " + shellquote.Word(o.Namespace)
	if o.AllNamespaces {
		namespace = " -A"
	}
	return o.arguments() + namespace + o.formatFlags(func(name string) bool { return name == "selector" || name == "raw" })
}

func (o *Reader) arguments() string { return shellquote.Words(o.cmd.Flags().Args()...) }

// Command returns the running command for a shell, without passwords, and with further sources.
func (o *Reader) Command(more ...string) string { return o.command(more, nil) }

// CommandWithout is Command without some flags.
func (o *Reader) CommandWithout(flags ...string) string { return o.command(nil, flags) }

func (o *Reader) command(more, omitted []string) string {
	flags := o.formatFlags(func(name string) bool {
		return !slices.Contains([]string{"from", "password", "to-user"}, name) && !slices.Contains(omitted, name)
	})
	if len(o.flags.From)+len(more) > 0 {
		flags += o.formatSources(slices.Concat(o.From, more))
	}
	if slices.ContainsFunc(o.cmd.Flags().Args(), func(arg string) bool { return strings.HasPrefix(arg, "-") }) { // only a raw key can
		return o.cmd.CommandPath() + flags + " --" + o.arguments()
	}
	return o.cmd.CommandPath() + o.arguments() + flags
}

func (o *Reader) formatFlags(wanted func(name string) bool) (flags string) {
	o.cmd.Flags().Visit(func(f *pflag.Flag) {
		switch list, isList := f.Value.(pflag.SliceValue); {
		case !wanted(f.Name), !f.Changed, f.Value.Type() == "func": // an alias has set another flag
		case f.Name == "from":
			flags += o.formatSources(o.From)
		case f.Name == "user": // the flag would override a variable that has the password, and a colon would begin one
			if access := &o.flags.Access; access.WithoutVariables().User != "" && !strings.Contains(access.User, ":") {
				flags += " --user=" + shellquote.Word(access.User)
			}
		case isList:
			flags += " --" + f.Name + "=" + shellquote.Word(strings.Join(list.GetSlice(), ","))
		case f.NoOptDefVal != "" && f.Value.String() == f.NoOptDefVal:
			flags += " --" + f.Name
		default:
			flags += " --" + f.Name + "=" + shellquote.Word(f.Value.String())
		}
	})
	return flags
}

func (o *Reader) formatSources(sources []string) (flags string) {
	for _, from := range sources {
		name := " --from="
		if o.flags.servers[from] && !strings.Contains(from, "://") { // a file may have that name
			name = " --endpoints="
		}
		flags += name + shellquote.Word(from)
	}
	return flags
}
