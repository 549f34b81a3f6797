package query

import "testing"

// TestAbridgeCountsObjects: an object has a line for each of its writers, and for each thinned span.
func TestAbridgeCountsObjects(t *testing.T) {
	var lines []*Activity
	for _, object := range [][2]string{{"shop", "configmap/a"}, {"shop", "configmap/a"}, {"bank", "configmap/a"}} {
		lines = append(lines, &Activity{LogLine: LogLine{Namespace: object[0], Name: object[1]}, Changes: 2, Routine: true})
	}
	if _, rest := Abridge(lines, 0); rest != "6 more changes by controllers to 2 objects" {
		t.Error(rest)
	}
}
