package health

import (
	"strings"
	"testing"
)

func TestLostIssuer(t *testing.T) {
	var r Report
	if r.judgeResources(&Node{Name: "a", State: Up, LostIssuer: true}); len(r.Problems) != 1 || r.Problems[0].Code != "issuer" {
		t.Errorf("problems: %+v", r.Problems)
	}
}

func TestRefusedCertificate(t *testing.T) {
	var r Report
	r.judgeResources(&Node{Name: "a", State: Up, Refused: "a.crt is no longer valid for a"})
	r.judgeDown(&Node{Name: "b", State: Down, Cause: causeRejected, Error: `the certificate "CN=a" cannot act as a node`})
	if len(r.Problems) != 2 || r.Problems[0].Code != "certificate-refused" || !strings.Contains(r.Problems[1].Next, "peer certificates") {
		t.Errorf("problems: %+v", r.Problems)
	}
}
