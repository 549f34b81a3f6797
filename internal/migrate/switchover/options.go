package switchover

import (
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// option is one setting of etcd or k3s, under the name of its flag.
type option struct{ source, name, value string }

// options are in the order in which their program applies them. A list has one option for each item.
type options []option

// get returns the value that wins.
func (all options) get(name string) string {
	for _, o := range slices.Backward(all) {
		if o.name == name {
			return o.value
		}
	}
	return ""
}

func (all options) isOn(name string) bool { return isTrue(all.get(name)) }

// isTrue also knows the words of YAML 1.1, which k3s reads.
func isTrue(value string) bool {
	on, _ := strconv.ParseBool(value)
	return on || slices.Contains([]string{"y", "yes", "on"}, strings.ToLower(value))
}

// passedOn returns the settings that k3s passes to a component, such as those in etcd-arg.
func (all options) passedOn(list string) (inner options) {
	for _, o := range all {
		if o.name == list && o.value != "" {
			inner = append(inner, parseArguments(o.source, []string{"--" + strings.TrimLeft(o.value, "-")})...)
		}
	}
	return inner
}

// parseArguments reads a command line. systemd shows one without its quotes, so a value lasts until the next flag or semicolon.
func parseArguments(source string, args []string) (all options) {
	for i := 0; i < len(args); i++ {
		if !strings.HasPrefix(args[i], "-") {
			continue
		}
		name, value, hasValue := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		for i+1 < len(args) && args[i+1] != ";" {
			takesFlag := !hasValue && (strings.HasSuffix(name, "-arg") || strings.HasSuffix(name, "-bytes"))
			if strings.HasPrefix(args[i+1], "-") && !takesFlag {
				break
			}
			i++
			value, hasValue = strings.TrimSpace(value+" "+args[i]), true
		}
		if !hasValue {
			value = "true"
		}
		all = append(all, option{source, name, value})
	}
	return all
}

// withFile adds a YAML or JSON file.
func (all options) withFile(source string, text []byte) (options, error) {
	var document yaml.Node
	if err := yaml.Unmarshal(text, &document); err != nil {
		return nil, ErrLayout.Errorf("cannot read %s: %w", source, err)
	}
	for _, mapping := range document.Content {
		all = all.withMapping(source, mapping)
	}
	return all, nil
}

// withMapping follows k3s: a key replaces the earlier values, unless it ends with a plus sign.
func (all options) withMapping(source string, mapping *yaml.Node) options {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		name, appends := strings.CutSuffix(mapping.Content[i].Value, "+")
		if !appends {
			all = slices.DeleteFunc(all, func(o option) bool { return o.name == name })
		}
		items := []*yaml.Node{resolve(mapping.Content[i+1])}
		if items[0].Kind == yaml.SequenceNode {
			items = items[0].Content
		}
		for _, item := range items {
			if item.ShortTag() != "!!null" {
				all = append(all, option{source, name, strings.TrimSpace(resolve(item).Value)})
			}
		}
	}
	return all
}

func resolve(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}

// variableFlag returns the flag that a variable with this prefix stands for.
func variableFlag(variable, prefix string) (name string, found bool) {
	name, found = strings.CutPrefix(variable, prefix)
	return strings.ToLower(strings.ReplaceAll(name, "_", "-")), found
}
