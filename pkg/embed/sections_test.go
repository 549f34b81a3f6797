package embed

import (
	"fmt"
	"reflect"
	"testing"
)

// TestClusterConfigIsPassedOn sets one field at a time. A field that NodeConfig forgot would be a flag without an effect.
func TestClusterConfigIsPassedOn(t *testing.T) {
	for field := range reflect.TypeFor[ClusterConfig]().Fields() {
		var c Config
		set := reflect.ValueOf(&c.Cluster).Elem().FieldByIndex(field.Index)
		switch {
		case set.CanInt():
			set.SetInt(7)
		case set.CanUint():
			set.SetUint(7)
		case set.Kind() == reflect.Bool:
			set.SetBool(true)
		case set.Kind() == reflect.String:
			set.SetString("a")
		case set.Kind() == reflect.Slice:
			set.Set(reflect.ValueOf([]string{"a"}))
		default:
			set.Set(reflect.ValueOf(TLS{CertFile: "a"}))
		}
		if got := reflect.ValueOf(c.NodeConfig()).FieldByName(field.Name); fmt.Sprint(got) != fmt.Sprint(set) {
			t.Errorf("%s is %v, want %v", field.Name, got, set)
		}
	}
}
