package health

import "testing"

func TestJudgeLocations(t *testing.T) {
	for locations, want := range map[[2]string]int{
		{"s3://b/1", "s3://b/2"}: 2, {"s3://b/1", "/var/backups"}: 2, {"s3://b/1", "s3://b/1"}: 0, {"s3://b/1", ""}: 0, {"/a", "/b"}: 0,
	} {
		r := Report{Nodes: []Node{{}}}
		for _, location := range locations {
			storage := Storage{Location: location}
			r.Nodes = append(r.Nodes, Node{Backup: &Backup{Storage: storage}, Continuous: &Continuous{Storage: storage}})
		}
		r.judgeLocations()
		if len(r.Problems) != want {
			t.Errorf("%q: %v", locations, r.Problems)
		}
	}
}
