package internal

import (
	"regexp"
	"strings"
	"testing"
)

// TestGateDoesNotJudgeByTime: a busy machine breaks an upper bound on real time. A limit of minutes only catches a hang.
func TestGateDoesNotJudgeByTime(t *testing.T) {
	test := regexp.MustCompile(`(?ms)^func (Test\w+)\(.*?^}`)
	exempt := regexp.MustCompile(`synctest\.|\n\ttier\.(Full|Scheduled)\(`)
	bound := regexp.MustCompile(`time\.Since\(\w+\)(?:; \w+)? >=? (.*)\n\s*t\.(?:Error|Fatal)`)
	generous := regexp.MustCompile(`time\.(Minute|Hour)|[pP]atience`)
	for path, text := range filesNamed(t, "_test.go") {
		if !strings.Contains(text, "time.Since(") {
			continue
		}
		for _, function := range test.FindAllStringSubmatch(text, -1) {
			for _, found := range bound.FindAllStringSubmatch(function[0], -1) {
				if !exempt.MatchString(function[0]) && !generous.MatchString(found[1]) {
					t.Errorf("%s: %s bounds elapsed time: count operations, or use synctest or testaid.TookAtMost", path, function[1])
				}
			}
		}
	}
}
