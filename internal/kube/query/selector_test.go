package query

import (
	"testing"

	"github.com/keelson-io/keelson/internal/kube/object"
)

func TestSelector(t *testing.T) {
	labels := map[string]any{"app": "web", "tier": "front", "old": "", "i": "10"}
	for text, want := range map[string]bool{
		"": true, "app=web": true, "app==web,tier=front": true, "app=web, tier = back": false, "app!=web": false, "none!=web": true,
		"app": true, "!app": false, "!none": true, "none": false, "old=": true, "app in (api, web),old": true, "app in (api)": false,
		"app notin (api)": true, "app notin (web,api)": false, "none notin (a)": true,
		"i>2": true, "i>10": false, "i<10": false, "i < 11, i > 9": true, "i<2": false, "app<1": false, "old<1": false, "none<1": false,
	} {
		s, err := ParseSelector(text)
		if err != nil || s.Matches(objectWith("labels", labels)) != want {
			t.Errorf("%q: %v, want %v", text, err, want)
		}
	}
	for _, text := range []string{"a b", "=a", "a=b=c", "a in b", ",", "a=(b)", "n>", "n>a", "n>=5", "n>-1", "n<1.5", "n>9223372036854775808", "app:web", "a!=b|c", "a in (b;c)"} {
		if _, err := ParseSelector(text); err == nil {
			t.Errorf("%q is taken", text)
		}
	}
}

func objectWith(name string, value any) object.Object {
	return object.Object{Fields: map[string]any{"metadata": map[string]any{name: value}}}
}
